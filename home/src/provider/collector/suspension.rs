//! Exchanges revoked keys with the module of a suspended home. The provider takes nothing else from such a module, but
//! a key that one side has revoked must fail at both.

use hearsay_home_core::model::settings::Settings;

use crate::problem::Problem;
use crate::provider::database::{Database, Home};
use crate::uplink::LiveMessage;

/// Revokes the keys that a live message lists as revoked, and updates the version in `home`. Returns the settings for
/// the module if it lacks one of the provider's revocations.
///
/// This fails if the settings change meanwhile. The module then repeats its message.
pub(super) async fn exchange_revocations(
    database: &Database,
    home: &mut Home,
    live: &LiveMessage,
) -> Result<Option<Settings>, Problem> {
    let mut settings = database.settings(&home.name).await?.unwrap_or_default();

    if settings.revoke_hashes(&live.revoked) {
        // The version rises by the least amount, so that edits at the module that the provider lacks still win.
        settings.version = settings.version.saturating_add(1);
        let lost_entries = None;
        database
            .save_settings(home, &settings, &settings.to_json()?, lost_entries)
            .await
            .map_err(|failure| database.0.report_failure(failure))?;
        home.version = settings.version;
    }

    let has_unlisted = settings.revoked.iter().any(|hash| !live.revoked.contains(hash));
    Ok(has_unlisted.then_some(settings))
}

//! Exchanges revoked keys with the module (the process in the household) of a suspended home. The provider takes
//! nothing else from such a module, but a key that one side has revoked must fail at both.
//!
//! A *live message* is the module's regular report, which it repeats until the provider responds with `seen`.

use home_core::model::extended::SETTINGS_LEVEL;
use home_core::model::settings::Settings;

use crate::problem::Problem;
use crate::provider::database::{Database, Home};
use crate::uplink::LiveMessage;

/// Revokes the keys that a live message lists as revoked, and updates the version in `home`. Returns the settings for
/// the module if it lacks one of the provider's revocations. A module of any release takes them over from those.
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

    // An older module does not list its revocations, so only its version tells whether it has the provider's.
    let has_unlisted = settings.revoked.iter().any(|hash| !live.revoked.contains(hash));
    let is_lacking = has_unlisted && (live.level >= SETTINGS_LEVEL || settings.version > live.version);
    Ok(is_lacking.then(|| settings.for_level(live.level)))
}

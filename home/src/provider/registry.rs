//! The registry, the provider's role that keeps each home's settings and its catalog of points.
//! Users change them through [`HomeAccess`], and modules through [`on_live`].

use std::sync::Arc;

use axum::Router;
use axum::routing::{delete, get, post};
use hearsay_home_core::model;
use hearsay_home_core::model::no_device;
use hearsay_home_core::model::rule::PointDescriptions;
use hearsay_home_core::model::settings::{DevicePatch, Key, NewKey, Role, SETTINGS_LEVEL, Settings};
use hearsay_home_core::model::settings::{ReplacedSettings, reconcile};
use hearsay_home_core::model::view::DeviceView;
use hearsay_service::secret;
use hearsay_web::{Body, Segment};
use tracing::warn;

use super::bus::{ChangeNotice, Subject};
use super::catalog::{LiveMarker, MessagePosition};
use super::context::{Caller, PossiblySuspended, ProviderContext};
use super::sql::SqlError;
use crate::api::access::HomeAccess;
use crate::api::routes;
use crate::api::web::{DeferredExtraction, RestResult, json_response, no_content_response, put_response};
use crate::clock;
use crate::folder::random_hex;
use crate::problem::Problem;
use crate::uplink::{DownMessage, LiveMessage, READING_TIME_MAX};

/// The maximum size of a home's catalog, in bytes of JSON.
const CATALOG_BYTES_MAX: usize = 16 << 20;

/// The milliseconds for which a change of the settings is retried while it conflicts with concurrent changes.
const CONFLICT_TIMEOUT_MS: i64 = 5000;

pub(super) fn router(context: Arc<ProviderContext>) -> Router {
    let keys = async |PossiblySuspended(caller): PossiblySuspended| {
        caller.key.require(Role::Owner)?;
        json_response(Ok(caller.settings.list_keys()))
    };
    Router::new()
        .merge(routes::settings::<Caller, _>())
        .route("/api/keys", get(keys).post(add_key))
        .route("/api/keys/{name}", delete(delete_key))
        .route("/api/keys/{name}/confirm", post(confirm_key))
        .route("/api/settings/replaced", get(list_replaced).post(recover_settings))
        .with_state(context)
}

impl HomeAccess for Caller {
    fn key(&self) -> &Key {
        &self.key
    }

    fn read_settings<T>(&self, role: Role, read: impl FnOnce(&Settings) -> T) -> Result<T, Problem> {
        self.key.require(role)?;
        Ok(read(&self.settings))
    }

    async fn edit_settings<T: Send + 'static>(
        mut self,
        change: impl Fn(&mut Settings, &dyn PointDescriptions) -> Result<T, model::Error> + Send + Sync + 'static,
    ) -> Result<T, Problem> {
        self.key.require(Role::Owner)?;

        let (_, catalog) = self.context.database.catalog(&self.home.name).await?;
        edit_settings(&mut self, |settings| change(settings, &catalog)).await
    }

    async fn relabel_device(mut self, id: String, patch: DevicePatch) -> Result<DeviceView, Problem> {
        let (_, catalog) = self.context.database.catalog(&self.home.name).await?;
        let values = self.context.cache.values(&self.home.name).await?;
        let find_device = |caller: &Self| {
            let devices = catalog.devices(&values, &caller.settings, &caller.key, clock::now().wall);
            devices
                .into_iter()
                .find(|device| device.id == id)
                .ok_or_else(|| no_device(&id))
        };

        find_device(&self)?;
        edit_settings(&mut self, |settings| {
            settings.patch_device(&id, patch.clone(), &catalog)
        })
        .await?;
        Ok(find_device(&self)?)
    }

    async fn delete_device(self, _: String) -> Result<(), Problem> {
        let detail = "delete the device at home, in the module's web UI or API";
        Err(Problem::new(409, "only at the module", detail))
    }
}

/// Applies `change` to the home's settings, commits them, and sends them to the module. After a conflict, `change` runs
/// again on the newer settings.
///
/// A module that misses the message gets the settings with the response to its next live message.
pub(super) async fn edit_settings<T>(
    caller: &mut Caller,
    change: impl Fn(&mut Settings) -> Result<T, model::Error>,
) -> Result<T, Problem> {
    let context = Arc::clone(&caller.context);
    let deadline = clock::now().ticks + CONFLICT_TIMEOUT_MS;
    loop {
        caller.key.require(Role::Owner)?;
        let before = caller.settings.clone();
        let result = caller.settings.edit(clock::now().wall, &change)?;
        if caller.home.level < SETTINGS_LEVEL && caller.settings.outgrows_oldest_peer(&before) {
            return Err(model::Error::ModuleTooOld.into());
        }

        let home = &caller.home;
        let settings = &caller.settings;
        // The final `None` says that this change loses no entries that would have to be kept for recovery.
        match context
            .database
            .save_settings(home, settings, &settings.to_json()?, None)
            .await
        {
            Ok(()) => {
                let down = DownMessage {
                    settings: Some(settings.clone()),
                    ..DownMessage::default()
                };
                context.bus.publish(Subject::Down, &home.name, &down).await;
                context
                    .bus
                    .publish(Subject::Changed, &home.name, &ChangeNotice::default())
                    .await;
                return Ok(result);
            }
            Err(SqlError::Duplicate) => {
                return Err(Problem::new(
                    409,
                    "key taken",
                    "another home has one of the keys: omit it",
                ));
            }
            Err(SqlError::Conflict) if clock::now().ticks < deadline => caller.reload().await?,
            Err(failure) => return Err(context.database.0.report_failure(failure)),
        }
    }
}

async fn add_key(mut caller: Caller, rights: DeferredExtraction<Body<Key>>) -> RestResult {
    caller.key.require(Role::Owner)?;
    let key = random_hex()?;
    let rights = rights?.0;
    edit_settings(&mut caller, |settings| {
        settings.add_key(secret::hash(&key), rights.clone(), clock::now().wall)
    })
    .await?;

    // Nobody has the secret yet, so no command of the new key is among these.
    if rights.role == Role::Guest {
        caller
            .context
            .database
            .retire_sender(&caller.home.name, &rights.name)
            .await?;
    }
    let is_new = true;
    Ok(put_response((NewKey { key, rights }, is_new)))
}

async fn delete_key(PossiblySuspended(mut caller): PossiblySuspended, Segment(name): Segment) -> RestResult {
    edit_settings(&mut caller, |settings| settings.remove_key(&name))
        .await
        .map(no_content_response)
}

/// Makes a key from a backup valid again.
async fn confirm_key(mut caller: Caller, Segment(name): Segment) -> RestResult {
    edit_settings(&mut caller, |settings| settings.confirm_key(&name))
        .await
        .map(no_content_response)
}

/// Lists the entries of the settings that were lost when the module's later copy replaced the provider's.
async fn list_replaced(caller: Caller) -> RestResult {
    caller.key.require(Role::Owner)?;
    json_response(caller.context.database.replaced_settings(&caller.home).await)
}

/// Puts lost entries back into the settings.
async fn recover_settings(mut caller: Caller, replaced: DeferredExtraction<Body<ReplacedSettings>>) -> RestResult {
    caller.key.require(Role::Owner)?;
    let replaced = replaced?.0;
    edit_settings(&mut caller, |settings| {
        settings.recover(replaced.clone(), clock::now().wall)
    })
    .await
    .map(no_content_response)
}

/// Saves the settings and the descriptions in a module's live message. Returns `Some` with the reason if the registry
/// refuses either.
pub(super) async fn on_live(
    context: Arc<ProviderContext>,
    home: String,
    mut live: LiveMessage,
) -> Result<Option<String>, Problem> {
    let mut refusal = None;
    if let Some(settings) = live.settings.take() {
        refusal = reconcile_settings(&context, &home, settings)
            .await?
            .map(|reason| format!("it refuses the settings: {reason}"));
    }

    if !live.changes_points() {
        return Ok(refusal);
    }

    let (old_marker, mut catalog) = context.database.catalog(&home).await?;
    // `live.catalog` is the number of the last earlier message that changed the descriptions.
    // Changes apply only in order. A repeat is ignored, and after a gap the collector asks the module for everything.
    if old_marker.position_of(&live, live.catalog) != MessagePosition::Next {
        return Ok(refusal);
    }

    let new_marker = LiveMarker::from_live(&live);
    let old_json = serde_json::json!(catalog).to_string();
    catalog.apply(live);
    let mut json = serde_json::json!(catalog).to_string();
    if json.len() > CATALOG_BYTES_MAX {
        context.limits.count_exceeded_limit(
            "catalog_size",
            format_args!("the points of the home {home} have over 16 MiB"),
        );
        json = old_json;
        refusal = Some("it lacks some points: their descriptions have over 16 MiB".to_owned());
    }

    context
        .database
        .save_catalog(&home, &old_marker, &new_marker, &json)
        .await?;
    Ok(refusal)
}

/// Reconciles the settings that a module has offered with the provider's copy, and saves the result. Returns `Some`
/// with the reason if it refuses them.
async fn reconcile_settings(
    context: &ProviderContext,
    name: &str,
    offered: Settings,
) -> Result<Option<String>, Problem> {
    let Some(home) = context.database.home(name).await? else {
        return Ok(None);
    };
    let stored = context.database.settings(name).await?.unwrap_or_default();
    // Stored settings that nobody has edited may yield to the offered ones, whatever the versions.
    if offered.version <= stored.version && !stored.yields_to(&offered) {
        return Ok(None);
    }

    let settings = reconcile(&offered, &stored);
    // Settings that cannot be read back would lock the home out.
    let json = settings
        .to_json()
        .ok()
        .filter(|json| serde_json::from_str::<Settings>(json).is_ok());
    // The version has the same upper limit as the time of a reading. Keys are stored as hashes of 64 hexadecimal
    // digits.
    let is_valid = settings.version < READING_TIME_MAX && settings.keys.keys().all(|hash| hash.len() == 64);
    let Some(json) = json.filter(|_| is_valid) else {
        return Ok(Some("they are not valid".to_owned()));
    };

    // A rule that was only paused or resumed at the module is no loss.
    let lost = stored.with_pauses_of(&settings).lost_to(&settings);
    match context
        .database
        .save_settings(&home, &settings, &json, lost.as_ref())
        .await
    {
        Ok(()) => {
            if let Some(lost) = lost {
                warn!(
                    "the later settings of its module replaced some of the home {name} ({lost}). \
                    Its owner can recover them at /api/settings/replaced"
                );
            }
            context
                .bus
                .publish(Subject::Changed, name, &ChangeNotice::default())
                .await;
            Ok(None)
        }

        Err(SqlError::Duplicate) => {
            let owner_hash = settings.owner_hash().map_or("", String::as_str);
            let holder = context.database.home_of_key(owner_hash).await?;
            let other = holder.map(|(home, _)| home.name).filter(|other| other != name);
            let other = other.map_or_else(|| "another home".to_owned(), |other| format!("the home {other}"));
            let detail = format!("refused the keys of the home {name}: {other} has one. Delete it if its module moved");
            context.limits.count_exceeded_limit("key_taken", detail);
            let remedy = "Ask the operator to delete it. They are offered again every minute";
            Ok(Some(format!("another home has one of their keys. {remedy}")))
        }
        Err(failure) => Err(context.database.0.report_failure(failure)),
    }
}

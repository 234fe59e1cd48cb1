//! Tells a household when its module goes offline and when it returns, if the provider's operator has enabled that. The
//! notices go to those of the home's channels that have the option `offline`.
//!
//! Every collector watches all homes. `record` decides what a home's channels are told, and is kept as a note in the
//! database. A collector sends a notice only if it was the one that changed that note, so each notice is sent once.

mod pace;
mod record;
#[cfg(test)]
mod tests;
mod trust;

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, anyhow};
use futures_util::future::join_all;
use hearsay_home_core::house::DeliveryError;
use hearsay_home_core::model::channel::Channel;
use hearsay_home_core::model::settings::Settings;
use hearsay_home_core::model::status::{OfflineChannelStatus, OfflineNotices};
use hearsay_home_core::model::{DAY, Now};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::context::ProviderContext;
use super::database::notes::{clear_note, note_name, put_note};
use super::database::{Database, Home};
use super::health;
use super::sql::{SqlError, Statement, cells};
use crate::clock;
use crate::http::address::{AllowedRange, resolve_permitted};
use crate::http::delivery::deliver_in_public;
use crate::problem::Problem;
use pace::ServerPace;
pub(super) use record::OutageRecord;
use record::{ModuleContact, NoticeDelivery};
use trust::SilenceTrust;

const ROUND_INTERVAL: Duration = Duration::from_secs(5);

/// The shortest silence that can count as an outage, in milliseconds. An idle module reports every 10 s, and needs up
/// to half a minute to move to another collector.
const OFFLINE_AFTER_MIN: i64 = 40_000;

/// The name of the note with which collectors show the other roles that they send notices.
const OFFER_NOTE: &str = "notices/offer";

/// The milliseconds after which a collector renews that note. It counts for three times as long.
const OFFER_INTERVAL: i64 = 30_000;

/// The number of deliveries in progress at which a collector claims no more.
const DELIVERIES_MAX: usize = 200;

/// The most attempts to save a result. Each other channel of the home can make one attempt fail, and a home has fewer
/// channels than this.
const SAVE_ATTEMPTS_MAX: usize = 20;

/// The milliseconds within which every connected module is heard.
const CONTACT_WINDOW: i64 = 30_000;

/// If this many modules fall silent together and no other is heard, the provider's own network is taken to have failed.
const MASS_SILENCE_MIN: i64 = 10;

#[derive(clap::Args)]
#[command(next_help_heading = "Notices")]
pub(super) struct NoticeOptions {
    /// Tell the channels of a home that ask for it when its module goes offline and when it returns
    ///
    /// Give it to every process with the collector role, which must reach the internet. Households choose the URLs, so
    /// only public addresses get notices. If your internal services have public addresses, guard them with a firewall.
    ///
    /// A failed delivery is tried again for a day. If ten or more modules fall silent together and no other is heard,
    /// the provider blames its own network, and sends nothing. A suspended home gets no notices.
    #[arg(long, env = "HEARSAY_HOME_OFFLINE_NOTICES", value_parser = crate::flags::bool_parser())]
    offline_notices: bool,
    /// Silence after which a module counts as offline for these notices
    ///
    /// It is from 40s to 24h.
    #[arg(long, env = "HEARSAY_HOME_OFFLINE_AFTER", value_name = "TIME", default_value = "3m")]
    #[arg(value_parser = parse_offline_after)]
    offline_after: i64,
    /// Private addresses that may get these notices, separated by commas: IP:PORT, or IP/BITS for a network
    ///
    /// Any household can post to them, so prefer one port to a network.
    #[arg(
        long,
        env = "HEARSAY_HOME_NOTICE_ALLOW",
        value_name = "RANGES",
        value_delimiter = ','
    )]
    #[arg(requires = "offline_notices")]
    notice_allow: Vec<AllowedRange>,
}

/// The terms on which collectors send notices.
#[derive(Clone, Serialize, Deserialize)]
struct NoticeOffer {
    /// The milliseconds of silence after which a module counts as offline.
    after: i64,
    allowed: Vec<AllowedRange>,
    /// The time at which a collector last renewed the offer, in Unix milliseconds.
    at: i64,
}

/// The state with which one collector watches all homes.
struct OutageWatch {
    context: Arc<ProviderContext>,
    offer: NoticeOffer,
    trust: SilenceTrust,
    pace: ServerPace,
    deliveries: JoinSet<()>,
}

fn parse_offline_after(text: &str) -> Result<i64> {
    let time = crate::flags::parse_period(text)?;
    if (OFFLINE_AFTER_MIN..=DAY).contains(&time) {
        Ok(time)
    } else {
        Err(anyhow!("write a time from 40s to 24h"))
    }
}

/// Starts a collector's watch as one of `tasks` or, if the options do not enable notices, withdraws the offer of them.
pub(super) async fn start(
    context: &Arc<ProviderContext>,
    options: &NoticeOptions,
    tasks: &mut JoinSet<()>,
) -> Result<(), Problem> {
    if !options.offline_notices {
        if context.database.secret(OFFER_NOTE).await?.is_some() {
            let withdraw = Statement::One("DELETE FROM home_secrets WHERE name = ?1", cells![OFFER_NOTE]);
            context.database.commit(vec![withdraw]).await?;
        }
        return Ok(());
    }

    let mut watch = OutageWatch::new(Arc::clone(context), options);
    watch.renew_offer(clock::now().wall).await?;

    tasks.spawn(async move {
        loop {
            sleep(ROUND_INTERVAL).await;
            // The call that fails logs the reason.
            if watch.run_round(clock::now()).await.is_err() {
                let is_listening = false;
                watch.trust.on_round(is_listening, clock::now());
            }
        }
    });
    Ok(())
}

impl OutageWatch {
    fn new(context: Arc<ProviderContext>, options: &NoticeOptions) -> Self {
        Self {
            context,
            offer: NoticeOffer {
                after: options.offline_after,
                allowed: options.notice_allow.clone(),
                at: 0,
            },
            trust: SilenceTrust::default(),
            pace: ServerPace::default(),
            deliveries: JoinSet::new(),
        }
    }

    async fn renew_offer(&mut self, now: i64) -> Result<(), Problem> {
        if (now - self.offer.at).abs() >= OFFER_INTERVAL {
            let offer = NoticeOffer { at: now, ..self.offer.clone() };
            let replaces = true;
            let json = json!(offer).to_string();
            self.context.database.save_secret(OFFER_NOTE, &json, replaces).await?;
            self.offer = offer;
        }
        Ok(())
    }

    /// Looks for modules that have gone or returned, and starts the deliveries that are due.
    async fn run_round(&mut self, now: Now) -> Result<(), Problem> {
        self.renew_offer(now.wall).await?;
        while self.deliveries.try_join_next().is_some() {}

        let is_listening = health::check_broker(&self.context).is_ok() && !self.is_cut_off(now.wall).await?;
        let trusts_silence = self.trust.on_round(is_listening, now) >= self.offer.after;
        let silent_before = now.wall - self.offer.after;

        // An empty `password_hash` marks a home that is being deleted.
        let select = "SELECT home, at, outage.secret FROM home_activity JOIN home_homes ON home_homes.name = home
            LEFT JOIN home_secrets AS outage ON outage.name = 'outage/' || id
            WHERE (at <= ?1 OR outage.secret IS NOT NULL) AND password_hash <> ''
                AND NOT EXISTS (SELECT 1 FROM home_secrets AS notes WHERE notes.name = 'suspended/' || id)";
        for row in self.context.database.0.read(select, cells![silent_before]).await? {
            let last_heard = row.int(1);
            let contact = ModuleContact {
                last_heard,
                is_lost: trusts_silence && last_heard <= silent_before,
            };

            let stored = row.maybe_text(2);
            if parse_record(stored).has_work(contact, now.wall) && self.deliveries.len() < DELIVERIES_MAX {
                self.advance_home(&row.text(0), stored, contact, now).await?;
            }
            // A round is long when many modules go at once. The data that it has read is then out of date.
            if clock::now().ticks - now.ticks > ROUND_INTERVAL.as_millis() as i64 {
                break;
            }
        }
        Ok(())
    }

    /// Returns whether the provider seems unable to hear any module, because many fell silent together.
    async fn is_cut_off(&self, now: i64) -> Result<bool, Problem> {
        let select = "SELECT count(*), max(at) FROM home_activity WHERE at > (SELECT max(at) FROM home_activity) - ?1";
        let rows = self.context.database.0.read(select, cells![CONTACT_WINDOW]).await?;

        Ok(rows
            .first()
            .is_some_and(|row| row.int(0) >= MASS_SILENCE_MIN && now - row.int(1) > CONTACT_WINDOW))
    }

    /// Advances the record of one home, whose stored JSON is `stored`, and starts the deliveries that this claims.
    async fn advance_home(
        &mut self,
        name: &str,
        stored: Option<&str>,
        contact: ModuleContact,
        now: Now,
    ) -> Result<(), Problem> {
        let database = &self.context.database;
        let Some((home, settings)) = database.home(name).await?.zip(database.settings(name).await?) else {
            return Ok(());
        };

        let mut record = parse_record(stored);
        let deliveries = record.advance(contact, &settings, now.wall, |channel| {
            self.pace.admit(channel, now.ticks)
        });
        if record == parse_record(stored) || !replace_record(database, &home, stored, &record).await? {
            return Ok(());
        }

        for delivery in deliveries {
            let context = Arc::clone(&self.context);
            let allowed = self.offer.allowed.clone();
            let home = home.clone();
            self.deliveries.spawn(async move {
                let result = deliver_in_public(&delivery.channel, &delivery.notice, &allowed).await;
                // If the result cannot be saved, the claim runs out and the notice is sent again.
                let _ = save_result(&context, &home, &delivery, result, now).await;
            });
        }
        Ok(())
    }
}

/// Records the result of a delivery that began at `started`.
async fn save_result(
    ProviderContext { database, limits, .. }: &ProviderContext,
    home: &Home,
    delivery: &NoticeDelivery,
    result: Result<(), DeliveryError>,
    started: Now,
) -> Result<(), Problem> {
    if let Err(failure) = result.clone() {
        let reason = failure.into_message();
        let detail = format!("the channel {:.64?} of the home {}: {reason}", delivery.name, home.name);
        limits.count_exceeded_limit("offline_notice", detail);
    }

    let now = started.wall + (clock::now().ticks - started.ticks).max(0);
    for _ in 0..SAVE_ATTEMPTS_MAX {
        let stored = database.secret(&note_name::<OutageRecord>(home)).await?;
        let mut record = parse_record(stored.as_deref());
        record.on_result(delivery, result.clone(), now);
        if replace_record(database, home, stored.as_deref(), &record).await? {
            break;
        }
    }
    Ok(())
}

/// Parses the JSON of a record. A damaged record counts as an empty one, which at worst repeats a notice.
fn parse_record(json: Option<&str>) -> OutageRecord {
    json.and_then(|json| serde_json::from_str(json).ok())
        .unwrap_or_default()
}

/// Saves a home's record, unless its JSON is no longer `expected`. Returns whether it did.
async fn replace_record(
    database: &Database,
    home: &Home,
    expected: Option<&str>,
    record: &OutageRecord,
) -> Result<bool, Problem> {
    // This update changes nothing. It locks the home's row, so that the comparison sees the last process's change.
    let lock = "UPDATE home_homes SET id = ?2 WHERE name = ?1 AND id = ?2 RETURNING name";
    let compare = "SELECT name FROM home_homes WHERE name = ?1
        AND coalesce((SELECT secret FROM home_secrets AS notes WHERE notes.name = ?2), '') = ?3";
    let note = note_name::<OutageRecord>(home);

    let statements = vec![
        Statement::Required(lock, cells![&home.name, &home.id]),
        Statement::Required(compare, cells![&home.name, &note, expected.unwrap_or_default()]),
        if record.is_empty() {
            clear_note::<OutageRecord>(home)
        } else {
            put_note(home, record)
        },
    ];
    match database.0.try_write(statements).await {
        Ok(_) => Ok(true),
        Err(SqlError::Conflict) => Ok(false),
        Err(failure) => Err(database.0.report_failure(failure)),
    }
}

/// Returns whether the provider offers notices, and how they fare at each channel of a home that asks for them.
///
/// The addresses are looked up now, so that the owner learns of a refused one before the first outage.
pub(super) async fn status(database: &Database, home: &Home, settings: &Settings) -> Result<OfflineNotices, Problem> {
    let offer = database.secret(OFFER_NOTE).await?;
    let offer = offer.and_then(|json| serde_json::from_str::<NoticeOffer>(&json).ok());
    let Some(offer) = offer.filter(|offer| clock::now().wall - offer.at < 3 * OFFER_INTERVAL) else {
        return Ok(OfflineNotices::default());
    };

    let record = parse_record(database.secret(&note_name::<OutageRecord>(home)).await?.as_deref());
    let channel_status = async |(name, channel): (String, Channel)| {
        let is_refused = match channel.url() {
            Ok(url) => resolve_permitted(&url, &offer.allowed).await.is_empty(),
            Err(_) => true,
        };
        let sent = record.channels.get(&name).cloned().unwrap_or_default();
        let refusal = is_refused.then(|| DeliveryError::AddressRefused.into_message());

        let status = OfflineChannelStatus {
            refused: is_refused,
            queued: usize::from(sent.waiting.is_some()),
            delivered_at: sent.delivered_at,
            error: refusal.or(sent.error),
        };
        (name, status)
    };

    let statuses = join_all(Vec::from_iter(
        settings.offline_channels().into_iter().map(channel_status),
    ))
    .await;
    Ok(OfflineNotices {
        after: Some(offer.after),
        channels: statuses.into_iter().collect(),
        offered: true,
    })
}

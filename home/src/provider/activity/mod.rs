//! Records what the provider's collectors hear from each module.
//!
//! Each collector keeps a tally for each home, and saves reports from it in the table `home_activity`. They supply the
//! operator's list of homes, the log of lost modules, and an accurate reason when a command fails.
//!
//! In the table, `program` is the module's release, and `held` is why its readings are held back. `lost` is the time of
//! the last contact of a module that is logged as lost, and otherwise 0. `at` is the time of the last contact,
//! `backlog` the number of readings that wait at the module, and `rate` the readings stored per second.

mod tally;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::sleep;
use tracing::{info, warn};

use super::context::ProviderContext;
use super::database::{Database, Home};
use super::sql::{SqlCell, SqlRow, Statement, cells};
use crate::clock;
use crate::problem::Problem;
use tally::SILENCE_MAX;
pub(super) use tally::{ActivityReport, ActivityTally};

/// Milliseconds without a report after which a module is logged as lost.
const LOST_AFTER_MS: i64 = SILENCE_MAX + 10_000;

/// The number of one-second rounds between two searches for lost modules.
const ROUNDS_PER_SEARCH: u64 = 5;

/// The error message for modules that are connected to a process which this one cannot reach.
const OTHER_BUS_ERROR: &str = "some modules are connected to a process that shares the database but not the \
    message bus, so commands cannot reach them from here: the operator must give all processes --nats and --cache, \
    or stop one";

/// The activity of the modules that this process hears from.
pub(super) struct ModuleActivity {
    /// Identifies the message bus. It is the same in processes that can reach each other's modules.
    bus_id: String,
    /// The time at which this process started, in Unix milliseconds.
    started_at: i64,
    /// The tallies by the name and id of their home. The map is sorted because all collectors must lock rows in the
    /// same order.
    tallies: Mutex<BTreeMap<(String, String), ActivityTally>>,
}

impl ModuleActivity {
    pub(super) fn new(has_nats: bool) -> Self {
        let started_at = clock::now().wall;
        let bus_id = if has_nats {
            "nats".to_owned()
        } else {
            format!("{}@{started_at}", std::process::id())
        };
        Self { bus_id, started_at, tallies: Mutex::default() }
    }

    /// Records that a message from the home's module has arrived, and applies `update` to its tally.
    pub(super) fn record_message(&self, home: &Home, update: impl FnOnce(&mut ActivityTally)) {
        let mut tallies = self.tallies.lock();
        let tally = tallies.entry((home.name.clone(), home.id.clone())).or_default();
        tally.record_arrival(clock::now());
        update(tally);
    }

    /// Records the outcome of a batch of readings. This does not count as a sign of life, because it can come long
    /// after the module's last message.
    pub(super) fn record_outcome(&self, home: &Home, update: impl FnOnce(&mut ActivityTally)) {
        if let Some(tally) = self.tallies.lock().get_mut(&(home.name.clone(), home.id.clone())) {
            update(tally);
        }
    }

    /// Drops the tallies of silent modules, and returns a database row for each report that is due.
    fn due_rows(&self) -> Vec<Vec<SqlCell>> {
        let mut tallies = self.tallies.lock();
        let now = clock::now().ticks;
        tallies.retain(|_, tally| !tally.is_silent(now));

        let row = |((name, id), tally): (&(String, String), &mut ActivityTally)| {
            let ActivityReport {
                last_contact: at,
                release: program,
                backlog,
                rate,
                hold_reason: held,
            } = tally.take_due_report(now)?;
            let [program, held] = [program, held].map(SqlCell::Text);
            Some(cells![
                name,
                id,
                at,
                &self.bus_id,
                program,
                SqlCell::Int(backlog),
                SqlCell::Float(rate),
                held
            ])
        };
        tallies.iter_mut().filter_map(row).collect()
    }

    /// Returns the time after which a report counts as evidence of a connection: `age` milliseconds ago, but not before
    /// this process started. Earlier reports may come from its predecessor.
    fn evidence_cutoff(&self, age: i64) -> i64 {
        self.started_at.max(clock::now().wall - age)
    }
}

/// Creates the table `home_activity` if it is missing.
pub(super) async fn create_table(database: &Database) -> Result<(), Problem> {
    database.0.ensure_schema("activity", include_str!("schema.sql")).await
}

/// Saves the due reports of this collector every second, and logs lost modules. It never returns, and leaves the
/// logging of failures to the calls that fail.
pub(super) async fn run_reporter(context: Arc<ProviderContext>) {
    // An empty `password_hash` marks a home that is being deleted. A saved report is replaced unless it is newer by up
    // to a minute.
    let save = "WITH heard (home, id, at, bus, program, backlog, rate, held) AS ({rows})
        INSERT INTO home_activity AS saved SELECT home, at, bus, program, backlog, rate, held, 0
        FROM heard, home_homes WHERE name = home AND home_homes.id = heard.id AND password_hash <> '' ORDER BY home
        ON CONFLICT (home) DO UPDATE SET at = excluded.at, bus = excluded.bus, rate = excluded.rate,
            held = excluded.held, backlog = excluded.backlog, program = coalesce(excluded.program, saved.program)
        WHERE excluded.at >= saved.at OR excluded.at < saved.at - 60000";

    let mut working_since = clock::now().ticks;
    for round in 1..=u64::MAX {
        sleep(Duration::from_secs(1)).await;
        let statement = Statement::Many(save, context.activity.due_rows());
        let mut has_failed = context.database.0.write(vec![statement]).await.is_err();

        if round % ROUNDS_PER_SEARCH == 0 && !has_failed {
            let _ = check_bus(&context).await;
            let trusts_silence = clock::now().ticks - working_since > LOST_AFTER_MS;
            has_failed = log_losses_and_returns(&context.database, trusts_silence).await.is_err();
        }

        if has_failed {
            working_since = clock::now().ticks;
        }
    }
}

/// Logs each loss and each return of a module, once among all collectors.
///
/// No loss is logged unless `trusts_silence` is set, because after an outage of the provider, silence says nothing
/// about a module.
async fn log_losses_and_returns(database: &Database, trusts_silence: bool) -> Result<(), Problem> {
    let update = "UPDATE home_activity SET lost = CASE WHEN lost = 0 THEN at ELSE 0 END
        WHERE (lost = 0 AND at < ?1) OR (lost > 0 AND at <> lost) RETURNING home, lost";
    let lost_before = if trusts_silence {
        clock::now().wall - LOST_AFTER_MS
    } else {
        0
    };

    for row in database
        .0
        .write(vec![Statement::One(update, cells![lost_before])])
        .await?
    {
        match row.int(1) {
            0 => info!("the module of the home {} is back", row.text(0)),
            _ => warn!(
                "lost the module of the home {}: it has been silent for over 30 s",
                row.text(0)
            ),
        }
    }
    Ok(())
}

/// Fails while modules are connected to a process that this one cannot reach over its message bus.
pub(super) async fn check_bus(
    ProviderContext { database, activity, limits, .. }: &ProviderContext,
) -> Result<(), Problem> {
    let select = "SELECT home FROM home_activity WHERE bus <> ?1 AND at > ?2 LIMIT 1";
    let cells = cells![&activity.bus_id, activity.evidence_cutoff(SILENCE_MAX)];
    if database.0.is_sqlite() || database.0.read(select, cells).await?.is_empty() {
        return Ok(());
    }

    limits.count_exceeded_limit("other_bus", OTHER_BUS_ERROR);
    Err(Problem::new(503, "part unavailable", OTHER_BUS_ERROR))
}

/// Fails if a collector has recently heard from the module of `home`. A commander calls it when it has no sign of life
/// of that module, to find out whether the provider is to blame.
pub(super) async fn check_contact(
    ProviderContext { database, activity, .. }: &ProviderContext,
    home: &str,
) -> Result<(), Problem> {
    let select = "SELECT bus FROM home_activity WHERE home = ?1 AND at > ?2";
    // The period is shortened, because a module's last readings can arrive one heartbeat (10 s) later than the last
    // sign of life that the commander has.
    let cutoff = activity.evidence_cutoff(SILENCE_MAX - 12_000);
    let rows = database.0.read(select, cells![home, cutoff]).await?;
    let Some(bus) = rows.first().map(|row| row.text(0)) else {
        return Ok(());
    };

    let pending = "the module is connected, but the provider has not taken its state yet: try again";
    let detail = if bus == activity.bus_id {
        pending
    } else {
        OTHER_BUS_ERROR
    };
    Err(Problem::new(503, "part unavailable", detail))
}

/// Returns the last report of each home, by name.
pub(super) async fn last_reports(database: &Database) -> Result<HashMap<String, ActivityReport>, Problem> {
    let select = "SELECT home, at, program, backlog, rate, held FROM home_activity";
    let now = clock::now().wall;
    let read = |row: &SqlRow| {
        let at = row.int(1);
        let [program, held] = [2, 5].map(|column| row.maybe_text(column).map(str::to_owned));
        let (rate, held) = if now - at < SILENCE_MAX {
            (row.maybe_float(4), held)
        } else {
            (Some(0.0), None)
        };
        let report = ActivityReport {
            last_contact: at,
            release: program,
            backlog: row.maybe_int(3),
            rate,
            hold_reason: held,
        };
        (row.text(0), report)
    };

    Ok(database.0.read(select, cells![]).await?.iter().map(read).collect())
}

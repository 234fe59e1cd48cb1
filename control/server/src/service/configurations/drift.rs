//! Lists the things that have drifted and the hosts that are behind, and lets hosts search for drift at once.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use hearsay_control::engine::Answer;
use hearsay_control::fleet::HostComponent;
use hearsay_control::model::account::Role;
use hearsay_control::model::action::Action;
use hearsay_control::model::configuration::Drift;
use hearsay_control::model::job::{JobId, NewJob, NewStage};
use hearsay_control::model::select::Select;
use hearsay_control::model::step::Step;
use hearsay_web::Problem;
use serde::Serialize;

use super::read_inventory;
use super::standing::{self, Hold, Lag, Standing};
use crate::service::App;
use crate::service::access::Account;
use crate::service::components::choose_visible_hosts;
use crate::store::readers::ReadKind;
use crate::store::{self, Store};

/// The time that a host gets to search all its configurations.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(120);

/// All that differs from the configurations that hosts should have.
#[derive(Default, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct DriftReport {
    /// The things that have changed on hosts, as these have last reported it.
    drifted: Vec<DriftedThing>,
    /// The hosts that `POST /api/components/{name}/sync` would bring up to date.
    behind: Vec<LaggingHost>,
    /// The reasons why these lists may be incomplete.
    problems: Vec<String>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
struct DriftedThing {
    host: String,
    configuration: String,
    #[serde(flatten)]
    drift: Drift,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
struct LaggingHost {
    host: String,
    configuration: String,
    /// The version that the host should have.
    version: String,
    reason: String,
}

impl DriftReport {
    fn add_standing(&mut self, Standing { update, hosts, claimed }: Standing) {
        let release = update.release;
        // The cause may quote templates and variables, which viewers may not read.
        let Ok(hosts) = hosts else {
            let (title, name) = (release.title(), &release.name);
            let host = claimed.first().map_or("all", String::as_str);
            return self.problems.push(format!(
                "{title} cannot be rendered now: `hearsay update sync {name} --on {host} --dry-run` says why"
            ));
        };

        self.behind.extend(hosts.into_iter().filter_map(|(host, lag)| {
            Some(LaggingHost {
                host,
                configuration: release.name.clone(),
                version: release.version.clone(),
                reason: lag.map(|Lag { reason, hold, .. }| match hold {
                    Some(Hold::RolledBack(id)) => {
                        format!("{reason}. Update {id} was rolled back here, so no sync changes it")
                    }
                    Some(Hold::ServerRestored) => {
                        format!("{reason}. The server was restored from a backup, so only an apply changes it")
                    }
                    None => reason,
                })?,
            })
        }));
    }
}

/// Returns the configurations of all hosts.
fn configurations(store: &Store) -> store::Result<Vec<HostComponent>> {
    let mut rows = store.components()?;
    rows.retain(|row| row.component.fingerprint.is_some());
    Ok(rows)
}

impl App {
    /// Returns the drift of those of the hosts `on` that the account may view.
    pub(crate) async fn drift(self: &Arc<Self>, account: Account, on: Option<Select>) -> Result<DriftReport, Problem> {
        let read = |store: &Store| Ok((store.hosts()?, configurations(store)?));
        let (hosts, mut rows) = self.read_in(ReadKind::List, read).await?;
        let chosen = choose_visible_hosts(&account, &hosts, on.as_ref())?;
        let names = BTreeSet::from_iter(rows.iter().map(|row| row.component.name.clone()));
        rows.retain(|row| chosen.contains(&row.host));

        let mut report = DriftReport::default();
        let absent = BTreeSet::from_iter(rows.iter().map(|row| &row.host).filter(|host| !self.is_connected(host)));
        let problems = absent
            .into_iter()
            .map(|host| format!("{host} is not connected, so it may have further drift"));
        report.problems.extend(problems);

        for HostComponent { host, component, .. } in rows {
            report
                .drifted
                .extend(component.drift.into_iter().map(|drift| DriftedThing {
                    host: host.clone(),
                    configuration: component.name.clone(),
                    drift,
                }));
        }
        if names.is_empty() {
            return Ok(report);
        }

        let app = Arc::clone(self);
        let add_behind = move |store: &Store| {
            let inventory = read_inventory(store)?;
            for name in &names {
                // The hosts of an open apply are about to change, or to return.
                let hosts = &chosen - &store.hosts_in_open_updates(name)?;
                let found = standing::find(store, &app.artifacts, &inventory, name, &hosts)?;
                let is_claimed = |host: &String| found.iter().any(|standing| standing.claimed.contains(host));
                let holders = standing::holders(store.components()?, name);
                if let Some(host) = holders.keys().find(|host| hosts.contains(*host) && !is_claimed(host)) {
                    let problem =
                        format!("the server no longer has the apply of {name} that {host} has: apply it again");
                    report.problems.push(problem);
                }
                found.into_iter().for_each(|standing| report.add_standing(standing));
            }
            Ok(report)
        };
        self.read_in(ReadKind::List, add_behind).await
    }

    /// Starts a job in which hosts search for drift. It takes those of the hosts `on` that are connected, have a
    /// configuration, and that the account may operate. Returns `None` if there are none.
    pub(crate) async fn search_for_drift(
        self: &Arc<Self>,
        account: Account,
        on: Option<Select>,
    ) -> Result<Option<JobId>, Problem> {
        let read = |store: &Store| Ok((store.hosts()?, configurations(store)?));
        let (mut hosts, rows) = self.read_in(ReadKind::List, read).await?;
        let chosen = choose_visible_hosts(&account, &hosts, on.as_ref())?;
        let holders = BTreeSet::from_iter(rows.iter().map(|row| &row.host));

        hosts.retain(|host| chosen.contains(&host.name) && holders.contains(&host.name));
        hosts.retain(|host| account.roles.have(Role::Operator, &host.cluster) && self.is_connected(&host.name));
        if hosts.is_empty() {
            return Ok(None);
        }

        let on = Select::of_names(hosts.iter().map(|host| &host.name));
        let stage = NewStage {
            timeout: SEARCH_TIMEOUT,
            ..NewStage::new(on, Action::Step(Step::CheckDrift {}))
        };
        let job = NewJob {
            name: "search for drift".to_owned(),
            exclusive: Some(false),
            keep_going: true,
            stage: vec![stage],
            ..NewJob::default()
        };
        let (key, follows, dry_run) = (None, Vec::new(), false);
        let (answer, _) = self.submit_job(account, job, key, follows, dry_run).await?;
        Ok(if let Answer::Job(id) = answer { Some(id) } else { None })
    }
}

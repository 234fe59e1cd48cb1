//! Plans `hearsay update sync` for a configuration, which brings the hosts that are behind up to date.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hearsay_control::fleet::Start;
use hearsay_control::fleet::sync::Plan;
use hearsay_control::model::configuration::Deliveries;
use hearsay_control::model::release::Release;
use hearsay_control::model::select::Select;
use hearsay_control::model::spec::Parallel;
use hearsay_control::model::update::NewUpdate;
use hearsay_web::Problem;

use super::read_inventory;
use super::standing::{self, Hold, Standing};
use crate::service::App;
use crate::service::updates::generate_ticket;
use crate::store::Store;
use crate::store::readers::ReadKind;

impl App {
    /// Returns the plan for some hosts, and the update that carries it out unless no host is behind. If they are behind
    /// several applies, it takes the newest, and the next sync takes the next.
    pub(in crate::service) async fn plan_configuration_sync(
        self: &Arc<Self>,
        author: String,
        name: &str,
        hosts: BTreeSet<String>,
    ) -> Result<(Plan, Option<Start>), Problem> {
        let (app, component) = (Arc::clone(self), name.to_owned());
        let read = move |store: &Store| {
            // Until an open apply has ended, its hosts seem to be behind the one before.
            let busy = store
                .hosts_in_open_updates(&component)?
                .intersection(&hosts)
                .next()
                .cloned();
            let found = standing::find(store, &app.artifacts, &read_inventory(store)?, &component, &hosts)?;
            Ok((busy, found))
        };
        let (busy, mut found) = self.read_in(ReadKind::List, read).await?;
        if let Some(host) = busy {
            let detail = format!("an update of {name} is open on {host}: wait for it. Nothing was started");
            return Err(Problem::new(409, "conflict", detail));
        }
        if found.is_empty() {
            let detail = format!("no apply of {name} has included these hosts: run `hearsay apply`");
            return Err(Problem::new(404, "not found", detail));
        }

        let lags = found.iter().flat_map(|standing| standing.hosts.iter().flatten());
        let mut held = BTreeMap::new();
        let mut is_restored = false;
        for (host, hold) in lags.filter_map(|(host, lag)| Some((host, lag.as_ref()?.hold?))) {
            match hold {
                Hold::RolledBack(id) => _ = held.insert(host.clone(), id),
                Hold::ServerRestored => is_restored = true,
            }
        }
        if is_restored {
            let detail = format!(
                "the server was restored from a backup, so these hosts may have a later {name} than it knows: run \
                 `hearsay apply`. Nothing was started"
            );
            return Err(Problem::new(409, "conflict", detail));
        }

        // An apply that cannot be rendered, or whose hosts are absent, must not keep the others from their turn.
        let is_ready = |standing: &Standing| standing.due_hosts().any(|host| self.is_connected(host));
        let has_work = |standing: &Standing| standing.hosts.is_err() || standing.due_hosts().next().is_some();
        let position = found.iter().position(is_ready).or(found.iter().position(has_work));
        let Standing { update, hosts, .. } = found.remove(position.unwrap_or(0));
        let has_more = found
            .iter()
            .any(|standing| standing.hosts.is_err() || is_ready(standing));

        let title = update.release.title();
        let hosts = hosts.map_err(|error| Problem::new(409, "conflict", format!("{title}: {error:#}")))?;
        let current = hosts
            .iter()
            .filter(|(_, lag)| lag.is_none())
            .map(|(host, _)| host.clone())
            .collect();
        let due = hosts
            .into_iter()
            .filter_map(|(host, lag)| Some((host, lag.filter(|lag| lag.hold.is_none())?.delivery)));
        let deliveries = Deliveries::from_iter(due);

        let source = update.sync_of.unwrap_or(update.id);
        let plan = Plan {
            source,
            version: update.release.version.clone(),
            patched: false,
            lagging: deliveries.keys().cloned().collect(),
            current,
            ahead: BTreeMap::new(),
            rolled_back: BTreeMap::new(),
            unhealthy: BTreeMap::new(),
            held,
            has_more,
        };
        if deliveries.is_empty() {
            return Ok((plan, None));
        }

        let defaults = NewUpdate::new(
            Release { force: false, ..update.release },
            Select::of_names(deliveries.keys()),
        );
        let new = NewUpdate {
            canary: update.canary.unwrap_or(defaults.canary),
            parallel: Some(Parallel::Hosts(update.parallel)),
            ..defaults
        };
        let start = Start {
            sync_of: Some(source),
            deliveries,
            ..Start::new(author, new, generate_ticket()?)
        };
        Ok((plan, Some(start)))
    }
}

//! The engine's handling of hosts: enrolment, removal, labels and facts, and the reaction when gossip membership
//! declares a host dead.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::anyhow;

use super::{
    Answer, Effect, Engine, EngineChange, EngineEvent, Enrolment, HostEntry, Problem, Refusal, TaskPlace, Timer, refuse,
};
use crate::model::action::Action;
use crate::model::event;
use crate::model::host::LABELS_MAX;
use crate::model::job::{JobId, Task};
use crate::model::step::Step;
use crate::model::time::Now;
use crate::model::{host, text};

/// A host's running tasks count as lost if gossip membership considers the host dead, and it has had no session for
/// this long.
const DEAD_HOST_TIMEOUT: Duration = Duration::from_secs(15);

/// The highest order number that an agent may report. The database stores order numbers as signed integers.
pub(super) const ORDER_NUMBER_MAX: u64 = 1 << 62;

/// The maximum size of a host's facts, in bytes. Longer facts are ignored. Only package lists make them exceed 64 KiB.
const FACTS_BYTES_MAX: usize = 768 * 1024;

impl Engine {
    /// Enrols a machine as a host, or as the replacement of the host with that name, whose labels it keeps.
    pub(super) fn enrol(&mut self, now: Now, enrolment: Enrolment) -> Result<Answer, Refusal> {
        // `machine` is the machine's id. `used_order` is the highest order number that the database has for this name,
        // and `replaces` is true if the join token is meant to replace the host with this name.
        let Enrolment {
            host: name,
            cluster,
            machine,
            key_hash,
            last_order,
            used_order: highest_saved_order,
            replaces,
        } = enrolment;

        let invalid = |detail| refuse(Problem::Invalid, detail);
        text::check_name("the host", &name).map_err(invalid)?;
        text::check_name("the cluster", &cluster).map_err(invalid)?;
        text::check("the machine id", &machine, text::NAME_MAX).map_err(invalid)?;
        if name == "all" {
            return Err(invalid(anyhow!("`all` means all hosts: choose another name")));
        }
        if machine.is_empty() || last_order > ORDER_NUMBER_MAX {
            return Err(invalid(anyhow!(
                "{name} sent no machine id, or the impossible order number {last_order}: reinstall its agent"
            )));
        }

        let old = self.hosts.get(&name).map(|host| &host.row);
        // The agent has repeated an enrolment that already succeeded.
        if old.is_some_and(|old| old.key_hash == key_hash) {
            return Ok(Answer::Done);
        }
        if let Some(old) = old {
            check_replacement(old, &cluster, replaces)?;
        }

        let mut others = self.hosts.values().filter(|host| host.row.name != name);
        if let Some(other) = others.find(|host| host.row.machine == machine || host.row.key_hash == key_hash) {
            let other = &other.row.name;
            return Err(refuse(
                Problem::Conflict,
                format!(
                    "{name} has the machine id or the key of {other}. If it is a clone, delete /etc/machine-id, \
                     /var/lib/dbus/machine-id and the agent's data there, and run `systemd-machine-id-setup`. If {other} has a new name, run \
                     `hearsay host rm {other}` first"
                ),
            ));
        }

        let labels = old.map_or_default(|old| old.labels.clone());
        let replaced_host_order = old.map_or(0, |old| old.next_order - 1);
        self.drop_host(now, &name, "was enrolled again");

        let row = host::Host {
            name: name.clone(),
            cluster,
            machine,
            key_hash,
            labels,
            facts: String::new(),
            // `last_order` is the highest order that the agent has ever accepted. No number may be issued twice.
            next_order: last_order.max(highest_saved_order).max(replaced_host_order) + 1,
            seen_order: last_order,
            gossip_address: String::new(),
            enrolled_at: now.wall,
            seen_at: now.wall,
            clone: None,
        };

        self.save(EngineChange::Host(row.clone()));
        self.record_event(now, &name, event::HOST_ENROLLED, None, Some(&name), String::new());
        self.emit(EngineEvent::HostEnrolled(name.clone()));
        self.hosts.insert(name, HostEntry::new(now, row));
        Ok(Answer::Done)
    }

    pub(super) fn remove_host(&mut self, now: Now, who: &str, name: &str) -> Result<Answer, Refusal> {
        self.find_host(name)?;
        self.drop_host(now, name, "was removed");
        self.record_event(now, who, event::HOST_REMOVED, None, Some(name), String::new());
        self.emit(EngineEvent::HostRemoved(name.to_owned()));
        Ok(Answer::Done)
    }

    /// Replaces all labels of a host, and records the differences as an event.
    pub(super) fn replace_labels(
        &mut self,
        now: Now,
        who: &str,
        name: &str,
        labels: BTreeMap<String, String>,
    ) -> Result<Answer, Refusal> {
        if labels.len() > LABELS_MAX {
            return Err(refuse(
                Problem::Invalid,
                format!("{name} would have {} labels, and may have {LABELS_MAX}", labels.len()),
            ));
        }
        for (label, value) in &labels {
            text::check_name("the label", label).map_err(|detail| refuse(Problem::Invalid, detail))?;
            text::check_name("the value", value).map_err(|detail| refuse(Problem::Invalid, detail))?;
        }

        let old = &mut self.find_host(name)?.row.labels;
        let added_or_changed = labels.iter().filter(|&(label, value)| old.get(label) != Some(value));
        let removed = old
            .keys()
            .filter(|&label| !labels.contains_key(label))
            .map(|label| format!("removed {label}"));
        let changes: Vec<String> = added_or_changed
            .map(|(label, value)| format!("{label}={value}"))
            .chain(removed)
            .collect();

        *old = labels;
        self.save_host(name);
        let detail = if changes.is_empty() {
            "unchanged".to_owned()
        } else {
            changes.join(", ")
        };
        self.record_event(now, who, event::HOST_LABELLED, None, Some(name), detail);
        self.emit(EngineEvent::HostLabelled(name.to_owned()));
        Ok(Answer::Done)
    }

    /// Sets some labels of a host, removes those whose value is `None`, and keeps the others.
    pub(super) fn change_labels(
        &mut self,
        now: Now,
        who: &str,
        name: &str,
        changes: BTreeMap<String, Option<String>>,
    ) -> Result<Answer, Refusal> {
        let mut labels = self.find_host(name)?.row.labels.clone();
        for (label, value) in changes {
            match value {
                Some(value) => labels.insert(label, value),
                None => labels.remove(&label),
            };
        }

        self.replace_labels(now, who, name, labels)
    }

    /// Moves a host to another cluster, unless it has an open task.
    pub(super) fn move_host(&mut self, now: Now, who: &str, name: &str, cluster: String) -> Result<Answer, Refusal> {
        text::check_name("the cluster", &cluster).map_err(|detail| refuse(Problem::Invalid, detail))?;
        if self.find_host(name)?.row.cluster == cluster {
            return Ok(Answer::Done);
        }

        // The author of an open job may have no rights in the new cluster.
        let mut tasks = self
            .jobs
            .values()
            .flat_map(|job| job.open_tasks(|task| task.host == name));
        if let Some(TaskPlace { job, .. }) = tasks.next() {
            return Err(refuse(
                Problem::Conflict,
                format!("job {job} is open on {name}: wait for its end, or cancel it"),
            ));
        }
        drop(tasks);

        let row = &mut self.find_host(name)?.row;
        let detail = event::Event::describe_move(&row.cluster, &cluster);
        row.cluster = cluster;
        self.save_host(name);
        self.record_event(now, who, event::HOST_LABELLED, None, Some(name), detail);
        self.emit(EngineEvent::HostLabelled(name.to_owned()));
        Ok(Answer::Done)
    }

    pub(super) fn find_host(&mut self, name: &str) -> Result<&mut HostEntry, Refusal> {
        let missing = || {
            refuse(
                Problem::Missing,
                format!("there is no host {name}: `hearsay host ls` lists the hosts"),
            )
        };
        self.hosts.get_mut(name).ok_or_else(missing)
    }

    /// Deletes the host with this name, if there is one. Its open tasks fail, and its session is closed.
    fn drop_host(&mut self, now: Now, name: &str, reason: &str) {
        // This covers all jobs, and spares no order.
        self.fail_host_tasks(now, name, self.last_job, &BTreeSet::new(), &format!("{name} {reason}"));
        if let Some(host) = self.hosts.remove(name) {
            self.timers.stop(&Timer::DeadHost(name.to_owned()));
            self.save(EngineChange::RemoveHost(name.to_owned()));
            self.emit(EngineEvent::HostDropped(name.to_owned()));
            if host.session.is_some() {
                self.effects.push_back(Effect::Close {
                    host: name.to_owned(),
                    reason: format!("{name} {reason}"),
                });
            }
        }
    }

    /// Fails all open tasks of a host in the jobs up to `last_job`, including tasks whose turn has not come.
    ///
    /// A task whose order number is in `spared` continues.
    pub(super) fn fail_host_tasks(
        &mut self,
        now: Now,
        name: &str,
        last_job: JobId,
        spared: &BTreeSet<u64>,
        reason: &str,
    ) {
        let is_lost = |task: &Task| task.host == name && task.order_number.is_none_or(|order| !spared.contains(&order));
        let places: Vec<TaskPlace> = self
            .jobs
            .range(..=last_job)
            .flat_map(|(_, job)| job.open_tasks(is_lost))
            .collect();
        for place in places {
            self.abandon_task(now, place, reason.to_owned());
        }
    }

    pub(super) fn on_facts(&mut self, now: Now, name: &str, json: String) {
        let Some(host) = self.hosts.get_mut(name).filter(|host| host.session.is_some()) else {
            return;
        };

        host.row.seen_at = now.wall;
        if text::check("facts", &json, FACTS_BYTES_MAX).is_ok() {
            host.row.facts = json;
        }
        self.save_host(name);
    }

    pub(super) fn on_membership(&mut self, now: Now, name: &str, is_alive: bool) {
        // Only a change counts: a dead host is alive again, or a live one has died.
        let Some(host) = self.hosts.get_mut(name).filter(|host| host.is_dead == is_alive) else {
            return;
        };

        host.is_dead = !is_alive;
        self.update_dead_timer(now, name);
        let what = if is_alive { event::HOST_ALIVE } else { event::HOST_DEAD };
        self.record_event(now, "membership", what, None, Some(name), String::new());
    }

    /// Starts the timer after which a host counts as dead, if membership says so and the host has no session. Otherwise
    /// stops that timer.
    pub(super) fn update_dead_timer(&mut self, now: Now, name: &str) {
        let Some(host) = self.hosts.get(name) else { return };
        let timer = Timer::DeadHost(name.to_owned());
        if host.is_dead && host.session.is_none() {
            self.timers
                .set(timer, now.steady.max(host.disconnected_at + DEAD_HOST_TIMEOUT));
        } else {
            self.timers.stop(&timer);
        }
    }

    /// Ends the running tasks of a dead host, because no result will arrive soon. Reboot tasks continue, because a
    /// rebooting host only seems dead.
    pub(super) fn on_host_dead(&mut self, now: Now, name: &str) {
        let Some(host) = self.hosts.get(name) else { return };
        let is_reboot = |place: &TaskPlace| {
            let stage = &self.jobs[&place.job].stages[place.stage];
            matches!(stage.row.action, Action::Reboot(_) | Action::Step(Step::Reboot(_)))
        };
        let running: BTreeSet<TaskPlace> = host
            .running
            .values()
            .copied()
            .filter(|place| !is_reboot(place))
            .collect();
        for place in running {
            self.end_lost_task(now, place, format!("{name} is dead"));
        }
    }
}

/// Refuses to replace a host unless the join token is meant for that, and is for the host's cluster. An admin of one
/// cluster must not be able to take over the hosts of another.
fn check_replacement(old: &host::Host, cluster: &str, replaces: bool) -> Result<(), Refusal> {
    let host::Host { name, cluster: old_cluster, .. } = old;
    let detail = if !replaces {
        format!(
            "there is a host {name} already: choose another name, or replace it with a token of \
             `hearsay host add {name}`"
        )
    } else if old_cluster != cluster {
        format!(
            "{name} is in the cluster {old_cluster}, and not in {cluster}: \
             run `hearsay host move {name} --cluster {cluster}` first"
        )
    } else {
        return Ok(());
    };
    Err(refuse(Problem::Conflict, detail))
}

impl HostEntry {
    pub(super) fn new(now: Now, row: host::Host) -> Self {
        Self {
            row,
            session: None,
            disconnected_at: now.steady,
            is_dead: false,
            due_tasks: BTreeSet::new(),
            running: BTreeMap::new(),
            key_uses: Default::default(),
        }
    }
}

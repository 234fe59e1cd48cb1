//! Finds the folder that each host should have, and the hosts that are *behind* it.
//!
//! A host should have the newest successful apply whose `--on` includes it. So a folder that was only tried on some
//! hosts never spreads to the others. A host is behind if it lacks that version, or would now get other files from it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anyhow::Context as _;
use hearsay_control::fleet::HostComponent;
use hearsay_control::model::component::Component;
use hearsay_control::model::configuration::Delivery;
use hearsay_control::model::job::JobId;
use hearsay_control::model::update::{HostState, SavedUpdate, Update};

use crate::configuration::{Folder, Inventory, Resolver};
use crate::files::ArtifactFolder;
use crate::store::{self, Store};

/// An apply that some hosts should have.
pub(super) struct Standing {
    pub(super) update: Update,
    /// These hosts by name, or the reason why the folder cannot be rendered for them.
    pub(super) hosts: anyhow::Result<BTreeMap<String, Option<Lag>>>,
    /// The hosts for which this apply decides, even if its folder declares nothing for them.
    pub(super) claimed: BTreeSet<String>,
}

impl Standing {
    /// Returns the hosts that a sync would change.
    pub(super) fn due_hosts(&self) -> impl Iterator<Item = &String> {
        let hosts = self.hosts.iter().flatten();
        hosts
            .filter(|(_, lag)| lag.as_ref().is_some_and(|lag| lag.hold.is_none()))
            .map(|(host, _)| host)
    }
}

/// What a host that is behind lacks.
pub(super) struct Lag {
    pub(super) reason: String,
    pub(super) delivery: Arc<Delivery>,
    pub(super) hold: Option<Hold>,
}

/// The reason why only a new apply may change a host.
#[derive(Clone, Copy)]
pub(super) enum Hold {
    /// A sync would undo the rollback of this update.
    RolledBack(JobId),
    /// The server was restored from a backup after the apply. The host may have a later one, or later variables.
    ServerRestored,
}

/// Returns the hosts that have the configuration `name`, each with its entry.
pub(super) fn holders(components: Vec<HostComponent>, name: &str) -> BTreeMap<String, Component> {
    let is_holder = |row: &HostComponent| row.component.name == name && row.component.fingerprint.is_some();
    let rows = components.into_iter().filter(is_holder);
    rows.map(|row| (row.host, row.component)).collect()
}

/// Returns the applies of the configuration `name` that some of the `wanted` hosts should have, the newest first.
pub(super) fn find(
    store: &Store,
    artifacts: &ArtifactFolder,
    inventory: &Inventory,
    name: &str,
    wanted: &BTreeSet<String>,
) -> store::Result<Vec<Standing>> {
    let holders = holders(store.components()?, name);
    let mut unclaimed = wanted.clone();
    let mut found = Vec::new();

    let withdrawn = store.withdrawn_updates(name)?;
    for SavedUpdate { update, hosts } in applies(store, name)? {
        if unclaimed.is_empty() {
            break;
        }
        let folder = read_folder(store, artifacts, &update);

        // Its own hosts stay with it even if its `--on` no longer chooses them, or an older apply would take them back.
        let mut scope = BTreeSet::from_iter(hosts.into_iter().map(|row| row.host));
        let undone = restored_hosts(&update, withdrawn.iter().filter(|other| other.update.id < update.id));
        let undone = &scope & &undone.into_keys().collect();
        match folder.as_ref().map(|folder| folder.scope(&inventory.hosts)) {
            // The rollback of an earlier apply has taken away what this one had found. It stays successful, but must
            // bring that neither back to those hosts, nor to new ones.
            _ if !undone.is_empty() => scope = &scope - &undone,
            Ok(Ok(chosen)) => scope.extend(chosen),
            _ => scope.extend(wanted.iter().filter(|host| !holders.contains_key(*host)).cloned()),
        }

        let claimed = BTreeSet::from_iter(unclaimed.extract_if(.., |host| scope.contains(host)));
        if !claimed.is_empty() {
            let mut hosts = folder.and_then(|folder| compare(store, inventory, &update, &folder, &holders, &claimed));
            // Variables and secrets stay changed after a rollback, so even the old folder may give the same files
            // again.
            for (host, id) in restored_hosts(&update, withdrawn.iter()) {
                if let Some(Some(lag)) = hosts.as_mut().ok().and_then(|hosts| hosts.get_mut(&host)) {
                    lag.hold.get_or_insert(Hold::RolledBack(id));
                }
            }
            found.push(Standing { update, hosts, claimed });
        }
    }
    Ok(found)
}

/// Returns the successful applies that hosts may have, directly or through a sync, the newest first.
fn applies(store: &Store, name: &str) -> store::Result<Vec<SavedUpdate>> {
    let mut applies = BTreeMap::new();
    for id in store.recent_successes(name)? {
        let Some(saved) = store.update(id)? else { continue };
        let id = saved.update.sync_of.unwrap_or(id);
        // The original of a sync may have expired, or have been rolled back since.
        let original = saved.update.sync_of.map(|id| store.update(id)).transpose()?.flatten();

        let apply = original.unwrap_or(saved);
        if apply.update.state.is_applied() && apply.update.release.is_configuration() {
            applies.entry(id).or_insert(apply);
        }
    }
    Ok(applies.into_values().rev().collect())
}

/// Returns the hosts that the rollbacks of these `withdrawn` updates have changed since `update` began, each with the
/// number of one.
fn restored_hosts<'a>(update: &Update, withdrawn: impl Iterator<Item = &'a SavedUpdate>) -> BTreeMap<String, JobId> {
    let later = withdrawn.filter(|other| {
        other
            .update
            .ended_at
            .is_none_or(|ended_at| ended_at > update.created_at)
    });
    let mut hosts = BTreeMap::new();
    for SavedUpdate { update: other, hosts: rows } in later {
        let changed = rows
            .iter()
            .filter(|row| !row.unchanged && row.state != HostState::Skipped);
        hosts.extend(changed.map(|row| (row.host.clone(), other.id)));
    }
    hosts
}

fn read_folder(store: &Store, artifacts: &ArtifactFolder, update: &Update) -> anyhow::Result<Folder> {
    let read = || {
        let artifact = update.release.artifact.as_ref().context("the update has none")?;
        Folder::from_json(&store.decrypt_file(std::fs::read_to_string(artifacts.path(artifact))?)?)
    };
    read().context("the server cannot read the folder, so apply it again")
}

/// Renders a folder for those of the `claimed` hosts that it concerns, and compares each with what it has.
fn compare(
    store: &Store,
    inventory: &Inventory,
    update: &Update,
    folder: &Folder,
    holders: &BTreeMap<String, Component>,
    claimed: &BTreeSet<String>,
) -> anyhow::Result<BTreeMap<String, Option<Lag>>> {
    let scope = folder.scope(&inventory.hosts).context("its --on")?;
    let mut resolver = Resolver::new(folder, inventory)?;

    let is_restored = store.restored_at()?.is_some_and(|at| update.created_at <= at);
    let hold = is_restored.then_some(Hold::ServerRestored);

    let mut hosts = BTreeMap::new();
    let is_concerned = |name: &String| claimed.contains(name) && scope.contains(name);
    for host in inventory.hosts.iter().filter(|host| is_concerned(&host.name)) {
        let delivery = resolver.delivery(host, |text| store.fingerprint(text))?;
        let reason = match holders.get(&host.name) {
            None if delivery.manifest.is_empty() => continue,
            None => Some("it has never got it".to_owned()),
            Some(_) if delivery.manifest.is_empty() => Some("the folder no longer chooses it".to_owned()),
            Some(held) if held.version != update.release.version => Some(format!("it has {}", held.version)),
            Some(held) => (held.fingerprint.as_ref() != Some(&delivery.fingerprint))
                .then(|| "hosts, variables or secrets have changed".to_owned()),
        };

        let delivery = Arc::new(delivery);
        hosts.insert(host.name.clone(), reason.map(|reason| Lag { reason, delivery, hold }));
    }
    Ok(hosts)
}

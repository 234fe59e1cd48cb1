//! Decides whether a later success has made up for a failed job, so that it needs no more attention.

use std::collections::BTreeMap;

use hearsay_control::model::action::Action;
use hearsay_control::model::job::{Job, JobId, State};
use hearsay_control::model::step::Step;
use hearsay_control::model::update::{HostState, SavedUpdate};

use super::job_search::{JobNameIndex, SearchWords};
use crate::store::{self, Store};

/// The number of the newest jobs with a similar name among which a success is searched for.
const CANDIDATES_MAX: u64 = 100;

/// Searches the successes after the failed jobs of one list.
pub(crate) struct LaterSuccesses<'a> {
    store: &'a Store,
    index: &'a JobNameIndex,
    /// The newest successful jobs of each name that was asked for.
    by_name: BTreeMap<String, Vec<JobId>>,
}

impl<'a> LaterSuccesses<'a> {
    pub(crate) fn new(store: &'a Store, index: &'a JobNameIndex) -> Self {
        Self { store, index, by_name: BTreeMap::new() }
    }

    /// Returns whether the same work has succeeded since: any operation of the job's service, or on all hosts that the
    /// job has left undone, an update of its component or a job of its name.
    pub(crate) fn resolve(&mut self, job: &Job) -> store::Result<bool> {
        let store = self.store;
        let action = store.first_action(job.id)?;
        if let Some(Step::Service(step)) = action.as_ref().and_then(Action::step) {
            let clusters = store.clusters_of_job(job.id)?;
            let [cluster] = &clusters[..] else { return Ok(false) };
            return store.has_later_successful_operation(cluster, &step.service, job.id);
        }

        let mut undone = store.hosts_in_state(job.id, State::Failed)?;
        undone.extend(store.hosts_in_state(job.id, State::Canceled)?);

        if let Some(update) = store.update_of_action(job.id, action.as_ref())? {
            let mut later = store.later_updates(&update)?;
            later.retain(|later| later.update.state.is_applied() && later.update.release.name == update.release.name);
            let has_updated =
                |later: &SavedUpdate, host| later.host(host).is_some_and(|row| row.state == HostState::Updated);
            return Ok(!later.is_empty()
                && undone
                    .iter()
                    .all(|host| later.iter().any(|later| has_updated(later, host))));
        }

        for &later in self
            .successes_named(&job.name)?
            .iter()
            .take_while(|&&later| later > job.id)
        {
            // A job may succeed although it tolerates failures on some hosts.
            let failed = store.hosts_in_state(later, State::Failed)?;
            let done = store.hosts_in_state(later, State::Successful)?;
            undone.retain(|host| !done.contains(host) || failed.contains(host));
            if undone.is_empty() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the newest successful jobs with this name, the newest first. Jobs without a name have nothing in common.
    fn successes_named(&mut self, name: &str) -> store::Result<&[JobId]> {
        if !self.by_name.contains_key(name) {
            let words = SearchWords::of(name);
            let mut successes = Vec::new();
            if !words.is_empty() {
                for id in self.index.find(self.store, &words, JobId::MAX, CANDIDATES_MAX)? {
                    let job = self.store.encrypted_job_row(id)?;
                    successes.extend(
                        job.filter(|job| job.state == State::Successful && job.name == name)
                            .map(|_| id),
                    );
                }
            }
            self.by_name.insert(name.to_owned(), successes);
        }
        Ok(&self.by_name[name])
    }
}

//! Passes the changes that the driver has saved to the async tasks that follow a job, so that they need not read the
//! database again. The feed also signals new events and changes of hosts and webhooks.
//!
//! A subscriber holds only the newest version of each row. A slow subscriber therefore delays nobody, and its memory is
//! bounded by the size of its job.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use hearsay_control::engine::EngineChange;
use hearsay_control::fleet;
use hearsay_control::model::event;
use hearsay_control::model::job::{Job, JobId, State, Task};
use tokio::sync::{Notify, watch};

use crate::logs::TaskLog;
use crate::store::StoreWrite;

#[derive(Debug, Default)]
pub(crate) struct ChangeFeed {
    subscribers: Mutex<HashMap<JobId, Vec<Weak<JobSubscriber>>>>,
    /// Signals each transaction that adds events or may change access rights.
    pub(crate) events: watch::Sender<()>,
    /// Signals each transaction that writes a host.
    pub(crate) hosts: watch::Sender<()>,
    /// Signals each transaction that writes a webhook.
    pub(crate) webhooks: watch::Sender<()>,
}

/// Collects the changes of one job for one follower.
#[derive(Debug)]
pub(crate) struct JobSubscriber {
    /// If set, only the tasks and logs of this host are collected.
    host: Option<String>,
    changes: Mutex<JobChanges>,
    notify: Notify,
}

/// The changes of a job that a subscriber has not yet taken. Tasks and logs are keyed by stage number and host.
#[derive(Debug, Default)]
pub(crate) struct JobChanges {
    pub(crate) job: Option<Job>,
    pub(crate) stages: BTreeMap<u32, State>,
    pub(crate) tasks: BTreeMap<(u32, String), Task>,
    pub(crate) logs: BTreeMap<(u32, String), TaskLog>,
    /// True if an account may have lost the right to see the job.
    pub(crate) access_changed: bool,
}

impl JobChanges {
    /// Returns whether no row or log has changed. It ignores `access_changed`.
    pub(crate) fn is_empty(&self) -> bool {
        self.job.is_none() && self.stages.is_empty() && self.tasks.is_empty() && self.logs.is_empty()
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl ChangeFeed {
    /// Returns a subscriber that collects the changes of a job until it is dropped. Read the job only after this call,
    /// so that no change is missed.
    pub(crate) fn subscribe(&self, job: JobId, host: Option<String>) -> Arc<JobSubscriber> {
        let subscriber = Arc::new(JobSubscriber {
            host,
            changes: Mutex::default(),
            notify: Notify::new(),
        });

        let mut by_job = lock(&self.subscribers);
        by_job.retain(|_, subscribers| {
            subscribers.retain(|subscriber| subscriber.strong_count() > 0);
            !subscribers.is_empty()
        });

        by_job.entry(job).or_default().push(Arc::downgrade(&subscriber));
        subscriber
    }

    /// Passes the writes of a committed transaction to the subscribers.
    pub(crate) fn publish(&self, writes: &[StoreWrite]) {
        let mut has_events = false;
        let mut access_changed = false;
        for write in writes {
            match write {
                StoreWrite::Engine(EngineChange::Job(job)) => {
                    self.notify_subscribers(job.id, None, |changes| changes.job = Some(job.clone()));
                }
                StoreWrite::Engine(EngineChange::Stage(stage)) => self.notify_subscribers(stage.job, None, |changes| {
                    changes.stages.insert(stage.number, stage.state);
                }),
                StoreWrite::Engine(EngineChange::Task(task)) => {
                    self.notify_subscribers(task.job, Some(&task.host), |changes| {
                        changes.tasks.insert((task.stage, task.host.clone()), task.clone());
                    });
                }
                // This event may mean that the host has moved to another cluster, which has different viewers.
                StoreWrite::Engine(EngineChange::Event(event)) if event.what == event::HOST_LABELLED => {
                    access_changed = true;
                }
                StoreWrite::Engine(EngineChange::Event(_)) | StoreWrite::Fleet(fleet::FleetChange::Event(_)) => {
                    has_events = true;
                }
                StoreWrite::Engine(EngineChange::RemoveHost(_)) | StoreWrite::Access(_) | StoreWrite::RemoveJob(_) => {
                    access_changed = true;
                }
                StoreWrite::Schedule(change, _) if change.1.may_end_a_grant() => access_changed = true,
                StoreWrite::Engine(EngineChange::Host(_)) => self.hosts.send_replace(()),
                StoreWrite::Webhook(_) => self.webhooks.send_replace(()),
                _ => {}
            }
        }

        if access_changed {
            let jobs: Vec<JobId> = lock(&self.subscribers).keys().copied().collect();
            for job in jobs {
                self.notify_subscribers(job, None, |changes| changes.access_changed = true);
            }
        }
        if has_events || access_changed {
            self.events.send_replace(());
        }
    }

    /// Passes the current length of a log to the subscribers of its job.
    pub(crate) fn publish_log(&self, log: &TaskLog) {
        if log.end() > 0 {
            self.notify_subscribers(log.job, Some(&log.host), |changes| {
                changes.logs.insert((log.stage, log.host.clone()), log.clone());
            });
        }
    }

    /// Applies `change` to the pending changes of each subscriber of a job, and wakes it. If `host` is given,
    /// subscribers that follow only another host are skipped.
    fn notify_subscribers(&self, job: JobId, host: Option<&str>, change: impl Fn(&mut JobChanges)) {
        let by_job = lock(&self.subscribers);
        for subscriber in by_job.get(&job).into_iter().flatten().filter_map(Weak::upgrade) {
            let is_wanted = match (host, subscriber.host.as_deref()) {
                (Some(changed_host), Some(followed_host)) => changed_host == followed_host,
                _ => true,
            };
            if is_wanted {
                change(&mut lock(&subscriber.changes));
                subscriber.notify.notify_one();
            }
        }
    }
}

impl JobSubscriber {
    /// Takes the changes since the last call.
    pub(crate) fn take_changes(&self) -> JobChanges {
        std::mem::take(&mut lock(&self.changes))
    }

    /// Waits until there may be changes.
    pub(crate) async fn changed(&self) {
        self.notify.notified().await;
    }
}

//! Passes the changes that the driver thread has saved to the tasks that follow a job, so that they need not read the
//! database again. It also signals new events and changes of hosts and webhooks.
//!
//! A subscriber holds only the newest version of each row. A slow subscriber therefore delays nobody, and its memory is
//! bounded by the size of its job.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use control::engine::Change;
use control::fleet;
use control::model::event::What;
use control::model::job::{Job, JobId, State, Task};
use tokio::sync::{Notify, watch};

use crate::logs::Log;
use crate::store::Write;

#[derive(Debug, Default)]
pub(crate) struct Feed {
    subscribers: Mutex<HashMap<JobId, Vec<Weak<Subscriber>>>>,
    /// Signals each transaction that adds events or may change access rights.
    pub(crate) events: watch::Sender<()>,
    /// Signals each transaction that writes a host.
    pub(crate) hosts: watch::Sender<()>,
    /// Signals each transaction that writes a webhook.
    pub(crate) webhooks: watch::Sender<()>,
}

/// Collects the changes of one job for one follower.
#[derive(Debug)]
pub(crate) struct Subscriber {
    /// If set, only the tasks and logs of this host are collected.
    host: Option<String>,
    changes: Mutex<Changes>,
    notify: Notify,
}

/// The changes of a job that a subscriber has not yet taken. Tasks and logs are keyed by stage number and host.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    pub(crate) job: Option<Job>,
    pub(crate) stages: BTreeMap<u32, State>,
    pub(crate) tasks: BTreeMap<(u32, String), Task>,
    pub(crate) logs: BTreeMap<(u32, String), Log>,
    /// True if an account may have lost the right to see the job.
    pub(crate) access: bool,
}

impl Changes {
    /// Returns whether no row or log has changed. It ignores `access`.
    pub(crate) fn is_empty(&self) -> bool {
        self.job.is_none() && self.stages.is_empty() && self.tasks.is_empty() && self.logs.is_empty()
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Feed {
    /// Returns a subscriber that collects the changes of a job until it is dropped. Read the job only after this call,
    /// so that no change is missed.
    pub(crate) fn subscribe(&self, job: JobId, host: Option<String>) -> Arc<Subscriber> {
        let subscriber = Arc::new(Subscriber {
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
    pub(crate) fn publish(&self, writes: &[Write]) {
        let mut has_events = false;
        let mut access_changed = false;
        for write in writes {
            match write {
                Write::Change(Change::Job(job)) => self.tell(job.id, None, |changes| changes.job = Some(job.clone())),
                Write::Change(Change::Stage(stage)) => self.tell(stage.job, None, |changes| {
                    changes.stages.insert(stage.number, stage.state);
                }),
                Write::Change(Change::Task(task)) => self.tell(task.job, Some(&task.host), |changes| {
                    changes.tasks.insert((task.stage, task.host.clone()), task.clone());
                }),
                // This event may mean that the host has moved to another cluster, which has different viewers.
                Write::Change(Change::Event(event)) if event.what == What::HostLabelled => access_changed = true,
                Write::Change(Change::Event(_)) | Write::Fleet(fleet::Change::Event(_)) => has_events = true,
                Write::Change(Change::RemoveHost(_)) | Write::Access(_) | Write::RemoveJob(_) => access_changed = true,
                Write::Change(Change::Host(_)) => self.hosts.send_replace(()),
                Write::Webhook(_) => self.webhooks.send_replace(()),
                _ => {}
            }
        }

        if access_changed {
            let jobs: Vec<JobId> = lock(&self.subscribers).keys().copied().collect();
            for job in jobs {
                self.tell(job, None, |changes| changes.access = true);
            }
        }
        if has_events || access_changed {
            self.events.send_replace(());
        }
    }

    /// Passes the current length of a log to the subscribers of its job.
    pub(crate) fn publish_log(&self, log: &Log) {
        if log.end() > 0 {
            self.tell(log.job, Some(&log.host), |changes| {
                changes.logs.insert((log.stage, log.host.clone()), log.clone());
            });
        }
    }

    /// Applies `change` to the pending changes of each subscriber of a job, and wakes it. If `host` is given,
    /// subscribers that follow only another host are skipped.
    fn tell(&self, job: JobId, host: Option<&str>, change: impl Fn(&mut Changes)) {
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

impl Subscriber {
    /// Takes the changes since the last call.
    pub(crate) fn take(&self) -> Changes {
        std::mem::take(&mut lock(&self.changes))
    }

    /// Waits until there may be changes.
    pub(crate) async fn changed(&self) {
        self.notify.notified().await;
    }
}

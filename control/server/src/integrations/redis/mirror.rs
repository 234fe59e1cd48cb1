//! Copies the control server's hosts and open jobs to Redis, for other programs to read. The server never reads them
//! back.

use std::collections::BTreeMap;
use std::sync::PoisonError;
use std::time::Duration;

use hearsay_control::model::job::JobId;
use hearsay_web::Problem;
use redis::Pipeline;
use tokio::time::{Instant, sleep, sleep_until};

use super::RedisConfig;
use crate::integrations::inbox::Inbox;
use crate::integrations::retry::{SourcePart, TransientError};
use crate::store::readers::ReadKind;

/// The interval between two complete copies, which renew the expiry of all keys.
const FULL_COPY_INTERVAL: Duration = Duration::from_secs(30);
/// The expiry of each key, in seconds. It limits how long the keys remain after the server has stopped.
const KEY_TTL_SECS: u32 = 90;

/// The delay after a change, so that a burst of changes is written at once.
const COALESCE_DELAY: Duration = Duration::from_millis(250);

/// A snapshot of the data that is copied to Redis.
#[derive(Debug, Default)]
struct MirrorSnapshot {
    /// The fields of each host's Redis hash, by host name.
    hosts: BTreeMap<String, [(&'static str, String); 4]>,
    /// The open jobs, the oldest first.
    open_jobs: Vec<JobId>,
}

/// Keeps the copy in Redis up to date. Returns only with an error. `inbox` provides the server's state and this
/// source's account, and `part` tracks the health of this writer.
pub(super) async fn write(inbox: &Inbox, redis: &RedisConfig, part: &SourcePart) -> Result<(), TransientError> {
    // The feed signals each database transaction that adds events, may change access rights, or writes a host.
    let feed = &inbox.app.shared.feed;
    let mut connection = redis.connect().await?;
    let mut events = feed.events.subscribe();
    let mut hosts = feed.hosts.subscribe();
    let mut written = MirrorSnapshot::default();
    let mut refresh_at = Instant::now();

    loop {
        // Clear the marks before reading, so that a change during the read causes another round.
        events.mark_unchanged();
        hosts.mark_unchanged();
        let mirror = MirrorSnapshot::read(inbox).await?;
        let is_full_copy = Instant::now() >= refresh_at;

        let commands = mirror.update_commands(&written, is_full_copy, &redis.prefix);
        if !commands.is_empty() {
            commands.exec_async(&mut connection).await?;
        }
        part.record_success();

        written = mirror;
        if is_full_copy {
            refresh_at = Instant::now() + FULL_COPY_INTERVAL;
        }

        tokio::select! {
            _ = events.changed() => sleep(COALESCE_DELAY).await,
            _ = hosts.changed() => sleep(COALESCE_DELAY).await,
            () = sleep_until(refresh_at) => {}
        }
    }
}

impl MirrorSnapshot {
    /// Takes a snapshot of the hosts and open jobs that the source's account may see.
    async fn read(inbox: &Inbox) -> Result<Self, Problem> {
        let app = &inbox.app;
        let account = inbox.account().await?;
        let name = inbox.account.clone();
        let (hosts, open_jobs) = app
            .read_in(ReadKind::List, move |store| {
                Ok((store.hosts()?, store.open_jobs(&name)?))
            })
            .await?;
        let connected = app
            .shared
            .connected
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone();
        // A host is `connected` if it has a session with the server, and `alive` if the gossip network says so.
        let alive = app.shared.alive.lock().unwrap_or_else(PoisonError::into_inner);

        let hosts = hosts.into_iter().filter(|host| account.can_view(host)).map(|host| {
            let facts = if host.facts.is_empty() {
                "{}".to_owned()
            } else {
                // These are the facts that the host's agent has reported, without the long lists.
                crate::service::hosts::shown_facts(&host).to_string()
            };
            let liveness = alive
                .get(&host.name)
                .map_or_else(|| "unknown".to_owned(), bool::to_string);
            let fields = [
                ("cluster", host.cluster),
                ("connected", connected.contains(&host.name).to_string()),
                ("alive", liveness),
                ("facts", facts),
            ];
            (host.name, fields)
        });

        Ok(Self { hosts: hosts.collect(), open_jobs })
    }

    /// Returns a transaction that turns `old` into this mirror. With `is_full_copy`, it also writes unchanged keys.
    fn update_commands(&self, old: &Self, is_full_copy: bool, prefix: &str) -> Pipeline {
        let mut commands = redis::pipe();
        commands.atomic();

        for name in old.hosts.keys().filter(|name| !self.hosts.contains_key(*name)) {
            commands.cmd("DEL").arg(format!("{prefix}host:{name}"));
        }

        for (name, fields) in &self.hosts {
            if !is_full_copy && old.hosts.get(name) == Some(fields) {
                continue;
            }
            let key = format!("{prefix}host:{name}");
            commands
                .cmd("HSET")
                .arg(&key)
                .arg(&fields[..])
                .cmd("EXPIRE")
                .arg((&key, KEY_TTL_SECS));
        }

        if is_full_copy || self.open_jobs != old.open_jobs {
            let key = format!("{prefix}queue");
            commands.cmd("DEL").arg(&key);
            if !self.open_jobs.is_empty() {
                let members: Vec<_> = self.open_jobs.iter().map(|&job| (job, job)).collect();
                commands
                    .cmd("ZADD")
                    .arg(&key)
                    .arg(members)
                    .cmd("EXPIRE")
                    .arg((&key, KEY_TTL_SECS));
            }
        }

        commands
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mirror(hosts: &[(&str, &str)], queue: &[JobId]) -> MirrorSnapshot {
        let host = |&(name, value): &(&str, &str)| (name.into(), ["a", "b", "c", "d"].map(|it| (it, value.into())));
        MirrorSnapshot {
            hosts: hosts.iter().map(host).collect(),
            open_jobs: queue.to_vec(),
        }
    }

    /// Returns the commands as plain words, without the framing of the Redis protocol.
    fn command_words(commands: &Pipeline) -> String {
        let packed = String::from_utf8(commands.get_packed_pipeline()).unwrap();
        packed
            .lines()
            .filter(|line| !line.starts_with(['*', '$']))
            .collect::<Vec<_>>()
            .join(" ")
    }

    #[test]
    fn only_changes_are_written_between_complete_copies() {
        let old = mirror(&[("h1", "x"), ("h2", "x"), ("h3", "x")], &[7]);
        let new = mirror(&[("h1", "x"), ("h2", "y")], &[7, 8]);

        assert_eq!(
            command_words(&new.update_commands(&old, false, "p:")),
            "MULTI DEL p:host:h3 HSET p:host:h2 a y b y c y d y EXPIRE p:host:h2 90 \
             DEL p:queue ZADD p:queue 7 7 8 8 EXPIRE p:queue 90 EXEC"
        );

        assert!(new.update_commands(&new, false, "p:").is_empty());
        assert!(command_words(&new.update_commands(&new, true, "p:")).contains("EXPIRE p:host:h1 90"));
    }
}

//! The streams of a module's API. Each checks its caller's key every second, and so ends when that is revoked.

use std::collections::VecDeque;
use std::mem;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use hearsay_home_core::house::StreamCursor;
use hearsay_home_core::model;
use hearsay_home_core::model::command::Command;
use hearsay_home_core::model::settings::Role;
use hearsay_home_core::model::view::StreamUpdate;
use tokio::sync::{OwnedSemaphorePermit, broadcast, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::service::Caller;
use crate::api::access::{ChangeStream, LiveAccess as _};
use crate::clock;
use crate::problem::Problem;

const KEY_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The minimum time between two reports of changed devices.
const COALESCE_INTERVAL: Duration = Duration::from_millis(50);

/// The state of one stream of changes.
struct UpdateStream {
    caller: Caller,
    /// The changes of devices that the stream has already fetched.
    cursor: StreamCursor,
    /// A counter that changes whenever a device changes.
    revision: watch::Receiver<u64>,
    commands: broadcast::Receiver<Command>,
    /// The updates that wait to be sent.
    queued_updates: VecDeque<StreamUpdate>,
    /// The earliest time at which a change of devices causes the next fetch.
    earliest_fetch: Instant,
    _permit: OwnedSemaphorePermit,
}

/// Returns a stream of all devices, followed by each change of a device or a command.
pub(super) fn watch(caller: Caller) -> Result<ChangeStream<StreamUpdate>, Problem> {
    let permit = Arc::clone(&caller.home.stream_permits)
        .try_acquire_owned()
        .map_err(|_| model::Error::TooManyStreams);
    let permit = permit.inspect_err(|error| caller.home.limits.count_exceeded_limit("streams", error))?;

    let mut revision = caller.home.driver_signals.revision.subscribe();
    let commands = caller.home.driver_signals.commands.subscribe();
    // This makes the stream start with a fetch of all devices.
    revision.mark_changed();
    let watcher = UpdateStream {
        caller,
        cursor: StreamCursor::default(),
        revision,
        commands,
        queued_updates: VecDeque::new(),
        earliest_fetch: Instant::now(),
        _permit: permit,
    };

    Ok(stream::try_unfold(watcher, async |mut watcher| {
        Ok(Some((watcher.next_update().await?, watcher)))
    })
    .boxed())
}

/// Waits until the command with `id` has a result, and returns it.
pub(super) async fn await_outcome(caller: Caller, id: String) -> Result<Command, Problem> {
    // Subscribe first, so that no change of the command is missed.
    let mut changes = caller.home.driver_signals.commands.subscribe();
    let mut command = caller.command(id.clone()).await?;

    while command.id != id || command.state.is_open() {
        command = match timeout(KEY_CHECK_INTERVAL, changes.recv()).await {
            Ok(Ok(command)) => caller.recheck_key().map(|()| command)?,
            // After a timeout or missed changes, ask for the command's state. That also checks the key.
            _ => caller.command(id.clone()).await?,
        };
    }
    Ok(command)
}

impl UpdateStream {
    async fn next_update(&mut self) -> Result<StreamUpdate, Problem> {
        loop {
            self.caller.recheck_key()?;
            if let Some(update) = self.queued_updates.pop_front() {
                return Ok(update);
            }

            let changed = async {
                sleep_until(self.earliest_fetch).await;
                self.revision.changed().await
            };
            tokio::select! {
                _ = changed => self.fetch_changes().await?,
                command = self.commands.recv() => {
                    let command = command.map_err(|_| model::Error::StreamTooSlow)?;
                    if self.caller.key.can_see_command(&command) {
                        // Fetch devices first, so that the value that confirms a command comes before the confirmation.
                        self.fetch_changes().await?;
                        self.queued_updates.push_back(StreamUpdate::Command(command));
                    }
                }
                () = sleep(KEY_CHECK_INTERVAL) => {}
            }
        }
    }

    /// Queues the devices that have changed since the last fetch.
    async fn fetch_changes(&mut self) -> Result<(), Problem> {
        let mut cursor = mem::take(&mut self.cursor);
        let fetch = self.caller.run_with_role(Role::Guest, move |driver, key| {
            Ok((driver.house.changed_devices(&mut cursor, key, clock::now()), cursor))
        });
        let (devices, cursor) = fetch.await?;

        self.cursor = cursor;
        self.earliest_fetch = Instant::now() + COALESCE_INTERVAL;
        self.queued_updates
            .extend(devices.into_iter().map(StreamUpdate::Device));
        Ok(())
    }
}

//! The streams of the API of a module (the process in a household): the changes of devices and commands, and the
//! progress of a single command.
//!
//! Each stream checks its caller's key again every second, so that it ends when the key is revoked or expires. The
//! streams get their data from the *driver*, the thread that owns the home's state.

use std::collections::VecDeque;
use std::mem;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{Stream, StreamExt as _, stream};
use hearsay_home_core::house::StreamCursor;
use hearsay_home_core::model;
use hearsay_home_core::model::command::{Command, CommandState, Order};
use hearsay_home_core::model::settings::Role;
use hearsay_home_core::model::view::StreamUpdate;
use tokio::sync::{OwnedSemaphorePermit, broadcast, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::service::Caller;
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

impl Caller {
    /// Returns a stream of all devices, followed by each change of a device or a command. An error ends the stream.
    pub(crate) fn watch(self) -> Result<impl Stream<Item = Result<StreamUpdate, Problem>>, Problem> {
        let permit = Arc::clone(&self.home.stream_permits)
            .try_acquire_owned()
            .map_err(|_| model::Error::TooManyStreams);
        let permit = permit.inspect_err(|error| self.home.limits.count_exceeded_limit("streams", error))?;

        let mut revision = self.home.driver_signals.revision.subscribe();
        let commands = self.home.driver_signals.commands.subscribe();
        // This makes the stream start with a fetch of all devices.
        revision.mark_changed();
        let watcher = UpdateStream {
            caller: self,
            cursor: StreamCursor::default(),
            revision,
            commands,
            queued_updates: VecDeque::new(),
            earliest_fetch: Instant::now(),
            _permit: permit,
        };

        Ok(stream::try_unfold(watcher, async |mut watcher| {
            Ok(Some((watcher.next_update().await?, watcher)))
        }))
    }

    /// Issues a command. Returns a stream of its present state, followed by its final state if that differs.
    pub(crate) async fn submit_and_follow(
        self,
        id: String,
        order: Order,
    ) -> Result<impl Stream<Item = Result<Command, Problem>>, Problem> {
        // Subscribe first, so that no change of the command is missed.
        let changes = self.home.driver_signals.commands.subscribe();
        // The ignored result says whether this call created the command.
        let (command, _) = self.submit_order(id.clone(), order).await?;

        let outcome = (command.state == CommandState::Sent).then_some(self.await_outcome(id, changes));
        let outcome = stream::iter(outcome).then(|outcome| outcome);
        Ok(stream::iter([Ok(command)]).chain(outcome))
    }

    /// Waits until the command with `id` has left the state `Sent`, and returns it.
    async fn await_outcome(self, id: String, mut changes: broadcast::Receiver<Command>) -> Result<Command, Problem> {
        loop {
            let command = match timeout(KEY_CHECK_INTERVAL, changes.recv()).await {
                Ok(Ok(command)) => self.recheck_key().map(|()| command)?,
                // After a timeout or missed changes, ask for the command's state. That also checks the key.
                _ => self.command(id.clone()).await?,
            };
            if command.id == id && command.state != CommandState::Sent {
                return Ok(command);
            }
        }
    }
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

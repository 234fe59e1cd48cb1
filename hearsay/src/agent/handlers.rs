//! Manages the task in which `hearsay agent` runs the `event_handlers` of Serf's configuration: scripts that run on
//! events, queries and changes of membership.
//!
//! The task reads the agent's history through the agent's own API. It is started only once there is a handler.

use std::path::PathBuf;
use std::time::Duration;

use tokio::sync::{Mutex, watch};
use tokio::task::JoinSet;
use tokio::time::sleep;
use tracing::warn;

use super::settings::Settings;
use crate::client::Client;
use crate::error::Error;
use crate::event::now_ms;
use crate::handlers::{BusyMarker, Handler, HandlerRunner, ReplayDetector, RunnerOptions};

/// The time that the remaining handlers get to finish after the agent has ended.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// The event handlers of an agent, and the task that runs them.
#[derive(Debug)]
pub(super) struct EventHandlers {
    /// The Unix socket of the agent's API.
    socket: PathBuf,
    /// Recognises the old events that arrive when the agent joins. It is `None` if no events are to be skipped.
    replay: Option<ReplayDetector>,
    /// The file that exists while handlers have work.
    marker: BusyMarker,
    /// The maximum number of handlers that run at once.
    parallel: usize,
    handlers: watch::Sender<Vec<Handler>>,
    /// Signals that the agent has ended. The value says whether the agent has left gracefully.
    has_left: watch::Sender<bool>,
    /// The task that runs the handlers. The set is empty until there is a handler.
    task: Mutex<JoinSet<()>>,
}

impl EventHandlers {
    /// Prepares the handlers without running any. Call this before the agent starts, because it records the start time
    /// and checks for the snapshot of an earlier run.
    pub(super) fn new(socket: PathBuf, settings: &Settings) -> Self {
        let data = &settings.config.data;
        // An agent with a snapshot receives only events that it has not seen, so none has to be skipped.
        let is_restart = data.as_ref().is_some_and(|data| data.join("snapshot").exists());
        let replay = (!settings.program.replay_on_join && !is_restart).then(|| ReplayDetector::before(now_ms()));

        let (marker, was_busy) = BusyMarker::take(data.clone());
        if was_busy {
            warn!(
                "the agent was killed while its handlers had work: they may never run for the last events before that"
            );
        }

        Self {
            socket,
            replay,
            marker,
            parallel: settings.program.parallel_handlers.get().into(),
            handlers: watch::Sender::default(),
            has_left: watch::Sender::default(),
            task: Mutex::default(),
        }
    }

    /// Replaces the handlers, and starts their task if necessary. The agent's API must already be listening.
    ///
    /// `is_agent_new` is true at the agent's start, when its whole history is new to the handlers, and false on a
    /// reload.
    pub(super) async fn set(&self, handlers: &[Handler], is_agent_new: bool) -> Result<(), Error> {
        let mut task = self.task.lock().await;
        self.handlers.send_replace(handlers.to_vec());

        if task.is_empty() && !handlers.is_empty() {
            // A reload can bring handlers for any kind. `with_members` first gives the handlers a join for each live member.
            let options = RunnerOptions {
                api_filter: "member,event,query,message".to_owned(),
                with_members: true,
                is_agent_new,
                replay: self.replay.clone().filter(|_| is_agent_new),
                marker: self.marker.clone(),
                parallel: self.parallel,
            };
            let client = Client::Agent(self.socket.clone());
            let has_left = self.has_left.subscribe();
            let runner =
                HandlerRunner::connect(client, options, self.handlers.subscribe(), |text| warn!("{text}")).await;
            let runner = runner.map_err(|error| Error::Failed(format!("event_handlers cannot start: {error}")))?;
            task.spawn(run_until_drained(runner, has_left));
        }

        Ok(())
    }

    /// Lets the handlers finish after the agent has ended, and kills a handler that takes too long. `has_left` says
    /// whether the agent has left gracefully.
    pub(super) async fn drain(&self, has_left: bool) {
        self.has_left.send_replace(has_left);
        self.task.lock().await.join_next().await;
    }
}

/// Runs the handlers until they have finished after the agent's end, but at most for `DRAIN_TIMEOUT` after that end.
async fn run_until_drained(mut runner: HandlerRunner, has_left: watch::Receiver<bool>) {
    let mut ended = has_left.clone();
    let deadline = async {
        let _ = ended.changed().await;
        sleep(DRAIN_TIMEOUT).await;
    };
    tokio::select! {
        () = follow_until_agent_ends(&mut runner, has_left) => return,
        () = deadline => {}
    }

    let skipped = runner.skip_rest().await;
    warn!(
        "handlers did not finish within {DRAIN_TIMEOUT:?}: the running one is killed, and {skipped} further entries \
         are skipped"
    );
}

/// Runs the handlers until the agent has ended, and reconnects if the stream breaks earlier. After a graceful leave,
/// the handlers also run for the agent's own leave.
async fn follow_until_agent_ends(runner: &mut HandlerRunner, mut has_left: watch::Receiver<bool>) {
    loop {
        runner.follow().await;
        tokio::select! {
            _ = has_left.changed() => break,
            () = runner.reconnect() => {}
        }
    }

    if *has_left.borrow() {
        runner.announce_leave().await;
    }
}

//! The task that runs the handlers of the configuration. An agent without handlers has none.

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
use crate::handlers::{Handler, Marker, Replay, Runner, Start};

/// Time for the last handlers after the agent has ended.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct Handlers {
    socket: PathBuf,
    replay: Option<Replay>,
    marker: Marker,
    parallel: usize,
    handlers: watch::Sender<Vec<Handler>>,
    /// Changes when the agent has ended, to whether it has left.
    has_left: watch::Sender<bool>,
    task: Mutex<JoinSet<()>>,
}

impl Handlers {
    /// Call this before the agent starts.
    pub(super) fn new(socket: PathBuf, Settings { config, own, .. }: &Settings) -> Self {
        // With a snapshot, the agent receives only the events that it has not seen.
        let is_restart = config.data.as_ref().is_some_and(|data| data.join("snapshot").exists());
        let replay = (!own.replay_on_join && !is_restart).then(|| Replay::before(now_ms()));
        let (marker, was_busy) = Marker::take(config.data.clone());
        if was_busy {
            warn!(
                "the agent was killed while its handlers had work: they may never run for the last events before that"
            );
        }
        Self {
            socket,
            replay,
            marker,
            parallel: own.parallel_handlers.get().into(),
            handlers: watch::Sender::default(),
            has_left: watch::Sender::default(),
            task: Mutex::default(),
        }
    }

    /// Replaces the handlers. The API must be served already.
    pub(super) async fn set(&self, handlers: &[Handler], is_agent_new: bool) -> Result<(), Error> {
        let mut task = self.task.lock().await;
        self.handlers.send_replace(handlers.to_vec());
        if task.is_empty() && !handlers.is_empty() {
            let replay = self.replay.clone().filter(|_| is_agent_new);
            let (marker, parallel) = (self.marker.clone(), self.parallel);
            let start = Start { what: String::new(), with_members: true, is_agent_new, replay, marker, parallel };
            let (client, has_left) = (Client::Agent(self.socket.clone()), self.has_left.subscribe());
            let runner = Runner::connect(client, start, self.handlers.subscribe(), |text| warn!("{text}")).await;
            let runner = runner.map_err(|error| Error::Failed(format!("event_handlers cannot start: {error}")))?;
            task.spawn(run(runner, has_left));
        }
        Ok(())
    }

    /// Lets the handlers finish after the agent has ended, and kills one that takes too long.
    pub(super) async fn end(&self, has_left: bool) {
        self.has_left.send_replace(has_left);
        self.task.lock().await.join_next().await;
    }
}

async fn run(mut runner: Runner, has_left: watch::Receiver<bool>) {
    let mut ended = has_left.clone();
    let deadline = async {
        let _ = ended.changed().await;
        sleep(DRAIN_TIMEOUT).await;
    };
    tokio::select! {
        () = follow(&mut runner, has_left) => return,
        () = deadline => {}
    }
    let skipped = runner.skip_rest().await;
    warn!(
        "handlers did not finish within {DRAIN_TIMEOUT:?}: the running one is killed, and {skipped} further entries \
         are skipped"
    );
}

async fn follow(runner: &mut Runner, mut has_left: watch::Receiver<bool>) {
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

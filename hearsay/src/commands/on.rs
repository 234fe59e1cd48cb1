//! Implements `hearsay on`, which runs a command for each selected event, query or change of membership that the local
//! agent sees. The command gets the variables and input of a Serf event handler.

use std::ffi::OsString;
use std::num::NonZeroU8;
use std::path::Path;
use std::time::Duration;

use humantime::format_duration;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::client::Client;
use crate::error::Error;
use crate::handlers::{Handler, HandlerAction, HandlerFilter, HandlerRunner, RunnerOptions};
use crate::output;

/// The interval between attempts to reach an agent that has not started yet.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug, clap::Args)]
pub(crate) struct OnArguments {
    /// Kinds of lines, separated by commas, as for `watch` (member, member.dead, event:NAME, query:NAME) or as for Serf
    /// (member-join, user:NAME, *).
    what: String,
    /// Begin with a member-join for each live member, including the agent itself.
    #[arg(long)]
    current: bool,
    /// Longest time to wait for an agent that has not started yet. The wait for a restart has no limit.
    #[arg(long, value_parser = humantime::parse_duration, default_value = "30s", value_name = "TIME")]
    wait: Duration,
    /// Longest time that the command may take. Then it is killed with all that it started.
    #[arg(long, value_parser = humantime::parse_duration, default_value = "1m", value_name = "TIME")]
    timeout: Duration,
    /// Respond to a query with standard output alone, even if it is empty. Standard error is inherited.
    #[arg(long)]
    stdout_response: bool,
    /// Most commands that run at once. Those for members always run in order.
    #[arg(long, default_value = "1", value_name = "NUMBER")]
    parallel: NonZeroU8,
    /// The command. It reads the payload from standard input. For a query, anything that it prints to standard output
    /// or standard error is the response. If it selects a request by name, it responds even if it prints nothing, and
    /// the agent's other handlers only observe the request.
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

impl OnArguments {
    pub(crate) async fn run(self, api: Option<&Path>) -> Result<(), Error> {
        let stop_signals = [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()];
        let [mut interrupt, mut terminate, mut hangup] = stop_signals.map(signal);
        let [interrupt, terminate, hangup] = [&mut interrupt, &mut terminate, &mut hangup].map(|signal| async {
            match signal {
                Ok(signal) => drop(signal.recv().await),
                Err(_) => std::future::pending().await,
            }
        });

        let mut runner = None;
        // A signal drops the future of `follow`, which kills the command that is running in it.
        let result = tokio::select! {
            result = self.follow(api, &mut runner) => result,
            () = interrupt => Ok(()),
            () = terminate => Ok(()),
            () = hangup => Ok(()),
        };

        // Commands that run in parallel have tasks of their own, and must be killed separately.
        if let Some(runner) = &mut runner {
            runner.kill_parallel().await;
        }
        result
    }

    /// Runs the command for each selected entry of the agent's history, and reconnects when the agent restarts.
    ///
    /// The `HandlerRunner` is stored in `runner`, so that the caller can still use it after dropping this future.
    async fn follow(&self, api: Option<&Path>, runner: &mut Option<HandlerRunner>) -> Result<(), Error> {
        let runner = runner.insert(self.connect(api).await?);
        loop {
            runner.follow().await;
            runner.reconnect().await;
        }
    }

    /// Connects to the agent. If no agent answers, it retries for the time that `--wait` allows.
    async fn connect(&self, api: Option<&Path>) -> Result<HandlerRunner, Error> {
        let filter = HandlerFilter::parse(&self.what).map_err(Error::failed)?;
        let mut options = RunnerOptions {
            api_filter: filter.to_api_filter(),
            with_members: self.current,
            parallel: self.parallel.get().into(),
            ..RunnerOptions::default()
        };
        let action = HandlerAction::Program {
            arguments: self.command.clone(),
            timeout: self.timeout,
            stdout_response: self.stdout_response,
        };
        let (_, handlers) = watch::channel(vec![Handler { filter, action }]);

        let started_at = Instant::now();
        loop {
            // The client is created for each attempt, because the default socket is known only once an agent has
            // created it.
            let client = Client::new(api.map(Path::to_owned));
            match HandlerRunner::connect(client, options.clone(), handlers.clone(), |text| output::warn(text)).await {
                Err(error @ Error::NoAgent(_)) if started_at.elapsed() < self.wait => {
                    // The agent has yet to start, so all of its history will be new. The flag also limits the message
                    // to the first attempt.
                    if !options.is_agent_new {
                        options.is_agent_new = true;
                        output::warn(format_args!("{error}. Waiting {} for it", format_duration(self.wait)));
                    }
                    sleep(RETRY_INTERVAL).await;
                }
                connected => return connected,
            }
        }
    }
}

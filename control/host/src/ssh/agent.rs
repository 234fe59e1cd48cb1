//! The agent that acts for a host that is reached by SSH.
//!
//! It does not gossip and has no API, so only its session shows whether the host is up. It therefore probes the machine
//! regularly by logging in, and keeps the session only while that succeeds.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Result, anyhow};
use gossip_node::Config;
use hearsay_base::stored;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use super::RemoteMachine;
use super::probe::MachineProbe;
use crate::Error;
use crate::{EnrolledHost, HostIdentity, SSH_FILE, SessionEvent, SshProxyState, session};

/// The interval between two probes of a machine that answers.
const PROBE_INTERVAL: Duration = Duration::from_secs(15);
/// The interval between two probes of a machine that does not answer.
const PROBE_RETRY_DELAY: Duration = Duration::from_secs(5);

/// The longest time for which the session stays open after a failed probe. Running tasks notice the lost connection
/// within this time and report it. The server would otherwise wait for them until their timeout.
const LINGER_TIMEOUT: Duration = Duration::from_secs(15);
/// The interval at which the agent checks, during `LINGER_TIMEOUT`, whether tasks are still running.
const LINGER_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Enrols the machine at `destination` with this join token, and runs its tasks. `config_file` is the configuration
/// file for `ssh`. Returns only after an error.
pub async fn run(token: &str, destination: &str, config_file: Option<&Path>, config: &Config) -> Result<(), Error> {
    let remote = RemoteMachine::new(destination.to_owned(), config_file.map(find_config).transpose()?);
    // The file `server` holds an enrolment. Without the SSH settings beside it, it belongs to an ordinary local agent.
    if let Some(data) = &config.data
        && stored::is_missing(&data.join(SSH_FILE))
        && !stored::is_missing(&data.join("server"))
    {
        let data = data.display();
        return Err(Error::Usage(anyhow!(
            "{data} is the folder of this machine's own agent: name another with --data"
        )));
    }

    let save = |data: &Path| {
        remote
            .save(data)
            .map_err(|error| Error::Failed(anyhow!("cannot use the folder {}: {error}", data.display())))
    };
    // The machine id is needed only for an enrolment. The SSH settings are saved before that, because their file marks
    // the data folder as one for a remote machine.
    let machine_id = async |data: &Path| {
        save(data)?;
        Ok(probe_until_reachable(&remote).await.machine_id().to_owned())
    };
    let identity = HostIdentity::enrol(token, config, machine_id).await?;
    save(identity.data())?;

    // The order thread handles the server's orders to run tasks. `proxy` is the state that it shares with this loop:
    // the machine's facts (its description for the server), and whether an order waits or runs.
    let proxy = Arc::new(SshProxyState::default());
    let (identity, order_thread) = EnrolledHost::open(identity, config)?.spawn_order_thread(Some(Arc::clone(&proxy)));

    loop {
        let probe = probe_until_reachable(&remote).await;
        *proxy.facts() = probe.facts(destination).to_string();
        info!(destination, "reachable");

        tokio::select! {
            // The gossip address is empty, since this agent does not gossip.
            () = session::run(&identity, String::new(), &order_thread) => {}
            () = probe_until_lost(&remote, &proxy) => {}
        }
        order_thread
            .send(SessionEvent::Disconnected)
            .await
            .map_err(|_| anyhow!("the thread of the orders has ended"))?;
    }
}

/// Checks that a configuration file for `ssh` can be opened, and returns its absolute path, because `ssh` runs in
/// another working directory.
fn find_config(file: &Path) -> Result<PathBuf, Error> {
    let found = std::fs::File::open(file).and_then(|_| std::path::absolute(file));
    found.map_err(|error| Error::Usage(anyhow!("ssh_config: cannot read {}: {error}", file.display())))
}

/// Probes the machine once, on a thread that may block.
async fn probe_once(remote: &RemoteMachine) -> Result<MachineProbe> {
    let remote = remote.clone();
    // `None` says that the probe belongs to no task.
    let probed = tokio::task::spawn_blocking(move || MachineProbe::run(&remote, None));
    probed.await?.map_err(|stop| anyhow!(stop.reason))
}

/// Probes the machine until it answers. A repeated error is logged only once.
async fn probe_until_reachable(remote: &RemoteMachine) -> MachineProbe {
    let mut last_error = String::new();
    loop {
        let error = match probe_once(remote).await {
            Ok(probe) => return probe,
            Err(error) => format!("{error:#}"),
        };
        if error != last_error {
            warn!("{}", hearsay_base::terminal::escape(&error));
            last_error = error;
        }
        sleep(PROBE_RETRY_DELAY).await;
    }
}

/// Probes the machine regularly, and updates the facts that are reported about it. Returns after a failed probe, when
/// the session has to end.
async fn probe_until_lost(remote: &RemoteMachine, proxy: &SshProxyState) {
    loop {
        sleep(PROBE_INTERVAL).await;
        match probe_once(remote).await {
            Ok(probe) => *proxy.facts() = probe.facts(&remote.destination).to_string(),
            Err(reason) => {
                warn!(
                    "ending the session: {}",
                    hearsay_base::terminal::escape(&format!("{reason:#}"))
                );
                break;
            }
        }
    }

    let deadline = Instant::now() + LINGER_TIMEOUT;
    while proxy.is_busy.load(Ordering::Relaxed) && Instant::now() < deadline {
        sleep(LINGER_POLL_INTERVAL).await;
    }

    // Give the last results time to reach the server.
    sleep(LINGER_POLL_INTERVAL).await;
}

//! The agent of a host by SSH. It does not gossip, and has no API: its session alone tells whether the host is there.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use base::stored;
use gossip_node::Config;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use super::Remote;
use super::probe::Probe;
use crate::Error;
use crate::{Identity, Input, Proxy, SSH_FILE, Tasks, session};

/// Time between two probes, and between two of a machine that does not answer.
const PAUSE: Duration = Duration::from_secs(15);
const PAUSE_ABSENT: Duration = Duration::from_secs(5);

/// Longest time for which the session outlasts a failed probe. Running orders notice a lost connection within it, and
/// the server would otherwise wait for them until their timeout.
const LINGER: Duration = Duration::from_secs(15);
const LOOK: Duration = Duration::from_millis(200);

/// Is a host of the server with this join token. Returns only with an error.
pub async fn run(token: &str, destination: &str, file: Option<&Path>, config: &Config) -> Result<(), Error> {
    let remote = Remote::new(destination.to_owned(), file.map(find_config).transpose()?);
    if let Some(data) = &config.data
        && stored::is_missing(&data.join(SSH_FILE))
        && !stored::is_missing(&data.join("server"))
    {
        let data = data.display();
        return Err(Error::Usage(format!(
            "{data} is the folder of this machine's own agent: name another with --data"
        )));
    }
    let save = |data: &Path| {
        remote.save(data).map_err(|error| Error::Failed(format!("cannot use the folder {}: {error}", data.display())))
    };
    let machine = async |data: &Path| {
        save(data)?;
        Ok(reach(&remote).await.machine().to_owned())
    };
    let identity = Identity::enrol(token, config, machine).await?;
    save(identity.data())?;
    let proxy = Arc::new(Proxy::default());
    let (identity, host) = Tasks::open(identity, config)?.work(Some(Arc::clone(&proxy)));
    loop {
        let probe = reach(&remote).await;
        *proxy.facts() = probe.facts(destination).to_string();
        info!(destination, "reachable");
        tokio::select! {
            () = session::run(&identity, String::new(), &host) => {}
            () = watch(&remote, &proxy) => {}
        }
        host.send(Input::Disconnected).await.map_err(|_| Error::failed("the thread of the orders has ended"))?;
    }
}

/// Returns the full path of a configuration, since `ssh` runs in another folder.
fn find_config(file: &Path) -> Result<PathBuf, Error> {
    let found = std::fs::File::open(file).and_then(|_| std::path::absolute(file));
    found.map_err(|error| Error::Usage(format!("ssh_config: cannot read {}: {error}", file.display())))
}

async fn probe(remote: &Remote) -> Result<Probe, String> {
    let remote = remote.clone();
    let probed = tokio::task::spawn_blocking(move || Probe::run(&remote, None).map_err(|stop| stop.reason));
    probed.await.map_err(|error| error.to_string())?
}

/// Waits until the machine answers. The same trouble is logged once.
async fn reach(remote: &Remote) -> Probe {
    let mut trouble = String::new();
    loop {
        match probe(remote).await {
            Ok(probe) => return probe,
            Err(reason) if reason != trouble => {
                warn!("{}", base::terminal::escape(&reason));
                trouble = reason;
            }
            Err(_) => {}
        }
        sleep(PAUSE_ABSENT).await;
    }
}

/// Keeps the facts current, and returns when the session has to end.
async fn watch(remote: &Remote, proxy: &Proxy) {
    loop {
        sleep(PAUSE).await;
        match probe(remote).await {
            Ok(probe) => *proxy.facts() = probe.facts(&remote.destination).to_string(),
            Err(reason) => break warn!("ending the session: {}", base::terminal::escape(&reason)),
        }
    }
    let until = Instant::now() + LINGER;
    while proxy.is_busy.load(Ordering::Relaxed) && Instant::now() < until {
        sleep(LOOK).await;
    }
    // The last results are on their way.
    sleep(LOOK).await;
}

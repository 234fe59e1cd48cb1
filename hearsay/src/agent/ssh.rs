//! Implements `hearsay agent --ssh`. Such an agent runs the control server's tasks on another machine over SSH, so that
//! nothing has to be installed there. It does not gossip.

use super::Signals;
use super::settings::Settings;
use crate::destination;
use crate::error::Error;

/// Validates the settings, and runs the agent for the machine `destination` until it ends or a signal stops it.
pub(super) async fn run(settings: &Settings, destination: &str, signals: &mut Signals) -> Result<(), Error> {
    let usage = |reason: &str| Error::Usage(format!("ssh: {reason}"));
    destination::check(destination).map_err(|reason| usage(&format!("{reason:#}")))?;
    let token = settings.program.server.as_ref();
    let token =
        token.ok_or_else(|| usage("it needs --server, with a token of `hearsay host add NAME --ssh USER@HOST`"))?;
    // A key is explicit if the settings file, an environment variable or a flag has set it.
    if !settings.explicit_keys.contains("name") {
        return Err(usage("it needs --name, since the default is the name of this machine"));
    }

    let file = settings.program.ssh_config.as_deref();
    tokio::select! {
        ended = hearsay_host::ssh::agent::run(token, destination, file, &settings.config) => Ok(ended?),
        _ = signals.interrupt.recv() => Ok(()),
        _ = signals.terminate.recv() => Ok(()),
    }
}

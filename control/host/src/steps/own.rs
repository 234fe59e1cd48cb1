//! Adds the checks for an update of Hearsay's own package. If the new agent cannot connect to the server, the server
//! cannot order a rollback, so the host has to notice that and roll back by itself.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use hearsay_control::model::release::Release;

use super::driver::check_server_reachable;
use crate::identity;

/// The systemd unit in which the agent runs.
pub(super) const AGENT_UNIT: &str = "hearsay-host.service";

/// The time that a connection must last before it counts. A connection that the server refuses ends sooner.
const CONNECTION_AGE_MIN: Duration = Duration::from_secs(2);

/// The least time that the new agent gets for connecting, because an agent pauses between its attempts.
const CONNECT_TIMEOUT_MIN: Duration = Duration::from_secs(15);

/// The code for an established connection in the state column of `/proc/net/tcp`.
const TCP_ESTABLISHED: &str = "01";

/// Returns whether a name is that of the agent's unit, with or without `.service`.
pub(super) fn is_agent_unit(name: &str) -> bool {
    name == AGENT_UNIT || AGENT_UNIT.strip_suffix(".service") == Some(name)
}

/// Returns whether this process runs in the control group of the agent's unit.
pub(super) fn runs_in_agent_unit() -> bool {
    lists_agent_unit(&fs::read_to_string("/proc/self/cgroup").unwrap_or_default())
}

fn lists_agent_unit(cgroups: &str) -> bool {
    cgroups.lines().any(|line| line.rsplit('/').next() == Some(AGENT_UNIT))
}

/// Returns a copy of the release. If the release updates Hearsay itself and the agent runs in its unit, that unit is
/// added to the release's services. `cgroups` is the content of `/proc/self/cgroup`.
pub(super) fn with_agent_unit(release: &Release, cgroups: &str) -> Release {
    let mut release = release.clone();
    if release.is_hearsay() && lists_agent_unit(cgroups) && !release.services.iter().any(|name| is_agent_unit(name)) {
        release.services.push(AGENT_UNIT.to_owned());
    }
    release
}

/// Fails unless the agent is connected to the server within `timeout`. It keeps trying until then, because the server
/// may be restarting for an update of its own.
pub(super) fn await_connection(data_folder: &Path, timeout: Duration) -> Result<()> {
    // This is the token with which the host has enrolled. It has the server's address.
    let (token, _) = identity::credentials(data_folder)?;
    let port = token
        .server
        .rsplit(':')
        .next()
        .and_then(|port| port.parse().ok())
        .unwrap_or_default();
    // The agent's lock file contains its process id.
    let agent_sockets = || {
        connected_sockets(
            fs::read_to_string(data_folder.join("lock")).unwrap_or_default().trim(),
            port,
        )
    };

    let deadline = Instant::now() + timeout.max(CONNECT_TIMEOUT_MIN);
    loop {
        let before = agent_sockets();
        std::thread::sleep(CONNECTION_AGE_MIN);
        let connected = match check_server_reachable(data_folder) {
            Ok(()) if agent_sockets().iter().any(|socket| before.contains(socket)) => Ok(()),
            Ok(()) => Err(anyhow!("the new agent does not connect to the server")),
            Err(error) => Err(anyhow!("the server is not reachable: {error:#}")),
        };

        if connected.is_ok() || Instant::now() >= deadline {
            return connected;
        }
    }
}

/// Returns the sockets with which a process is connected to a remote port, as `socket:[INODE]`. It asks the kernel
/// instead of the agent, so that it works with any version of the agent.
fn connected_sockets(pid: &str, port: u16) -> Vec<String> {
    let files = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten();
    let open_files: Vec<_> = files.filter_map(|file| fs::read_link(file.ok()?.path()).ok()).collect();

    let tables = ["tcp", "tcp6"].map(|name| fs::read_to_string(format!("/proc/{pid}/net/{name}")).unwrap_or_default());
    let socket = |line: &str| match line.split_whitespace().collect::<Vec<_>>()[..] {
        [_, _, peer, TCP_ESTABLISHED, _, _, _, _, _, inode, ..] if peer.ends_with(&format!(":{port:04X}")) => {
            Some(format!("socket:[{inode}]"))
        }
        _ => None,
    };
    tables
        .concat()
        .lines()
        .filter_map(socket)
        .filter(|socket| open_files.contains(&socket.into()))
        .collect()
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use hearsay_control::model::release::Kind;

    use super::*;

    #[test]
    fn an_update_of_hearsay_checks_the_agents_unit() {
        let own = Release::new("hearsay", "2", Kind::Apt);
        let groups = "0::/system.slice/hearsay-host.service\n";
        assert_eq!(
            with_agent_unit(&with_agent_unit(&own, groups), groups).services,
            [AGENT_UNIT]
        );
        assert_eq!(with_agent_unit(&own, "0::/system.slice/other.service\n"), own);
        assert!(
            with_agent_unit(&Release::new("web", "2", Kind::Apt), groups)
                .services
                .is_empty()
        );
    }

    #[test]
    fn only_a_connection_to_the_port_counts() {
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = server.local_addr().unwrap();
        assert!(connected_sockets("self", address.port()).is_empty());

        let _agent = TcpStream::connect(address).unwrap();
        // The kernel may skip an entry while other sockets come and go.
        assert!((0..10).any(|_| !connected_sockets("self", address.port()).is_empty()));
    }
}

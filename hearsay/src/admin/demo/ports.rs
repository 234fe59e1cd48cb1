//! Chooses the two ports of the server that `hearsay demo up` starts. They are drawn at random for its first start, and
//! kept in the file `ports` of the demo's folder.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs;
use std::io;
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::ops::Range;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use hearsay_base::stored;
use rand::TryRng as _;
use rand::rngs::SysRng;

/// The range from which ports are drawn. It is below Linux's ephemeral range, so no other socket gets one of these
/// ports by chance before the server starts or while it is down.
const PORT_RANGE: Range<u16> = 20_000..32_768;

const PORTS_FILE: &str = "ports";

#[derive(Debug, Clone, Copy)]
pub(super) struct ServerPorts {
    pub(super) http: u16,
    /// The port to which agents connect, with both TCP and UDP.
    pub(super) listen: u16,
}

impl ServerPorts {
    /// Reads the saved ports, or returns `None` for a new demo. A demo writes this file first, so a folder that has
    /// only other files is not a demo, which is an error.
    pub(super) fn read(folder: &Path) -> io::Result<Option<Self>> {
        let file = folder.join(PORTS_FILE);
        let unreadable = |problem: &str| {
            io::Error::other(format!(
                "cannot read {}: {problem}. Move {} away, or set HEARSAY_LOGIN to a file in another folder",
                file.display(),
                folder.display()
            ))
        };

        if stored::is_missing(&file) && fs::read_dir(folder)?.next().is_some() {
            return Err(unreadable("it is missing, so this folder is not a demo"));
        }

        let text = stored::read_unless_blank(&file).map_err(|error| unreadable(&error.to_string()))?;
        text.map(|text| Self::parse(&text).ok_or_else(|| unreadable("expected two port numbers")))
            .transpose()
    }

    /// Chooses two free ports at random, and saves them in the demo's folder.
    pub(super) fn choose_and_save(folder: &Path) -> io::Result<Self> {
        let first = SysRng.try_next_u32().map_err(io::Error::other)? as usize % PORT_RANGE.len();
        let candidates = PORT_RANGE.cycle().skip(first).take(PORT_RANGE.len());

        let ports = Self::first_free(candidates, &ports_of_running_demos()?)?;
        fs::write(folder.join(PORTS_FILE), format!("{} {}", ports.http, ports.listen))?;
        Ok(ports)
    }

    pub(super) fn are_free(self) -> bool {
        is_free(self.http) && is_free(self.listen)
    }

    fn parse(text: &str) -> Option<Self> {
        let (http, listen) = text.trim().split_once(' ')?;
        Some(Self {
            http: http.parse().ok()?,
            listen: listen.parse().ok()?,
        })
    }

    /// Returns the first two candidates that are free and not reserved.
    fn first_free(candidates: impl Iterator<Item = u16>, reserved: &BTreeSet<u16>) -> io::Result<Self> {
        let mut free = candidates.filter(|port| !reserved.contains(port) && is_free(*port));

        match (free.next(), free.next()) {
            (Some(http), Some(listen)) => Ok(Self { http, listen }),
            _ => Err(io::Error::other(format!(
                "cannot listen at 127.0.0.1 on ports {} to {}: is loopback up?",
                PORT_RANGE.start,
                PORT_RANGE.end - 1
            ))),
        }
    }
}

fn is_free(port: u16) -> bool {
    let address = (Ipv4Addr::LOCALHOST, port);
    TcpListener::bind(address).is_ok() && UdpSocket::bind(address).is_ok()
}

/// Returns the ports of all demos that have a running process. While a demo's server is down, its ports seem free but
/// must not be reused.
fn ports_of_running_demos() -> io::Result<BTreeSet<u16>> {
    let folders: BTreeSet<PathBuf> = fs::read_dir("/proc")?
        .filter_map(|entry| demo_folder(&entry.ok()?.path()))
        .collect();

    let ports = folders
        .iter()
        .filter_map(|folder| ServerPorts::parse(&fs::read_to_string(folder.join(PORTS_FILE)).ok()?));
    Ok(ports.flat_map(|ports| [ports.http, ports.listen]).collect())
}

/// Returns the folder of the demo that has started a process, or `None` if no demo has. `process` is the process's
/// folder in `/proc`.
fn demo_folder(process: &Path) -> Option<PathBuf> {
    let arguments = fs::read(process.join("cmdline")).ok()?;
    // A demo starts its processes as `hearsay SUBCOMMAND --data=FOLDER`, with a subfolder of its own folder.
    let data = arguments.split(|&byte| byte == 0).nth(2)?.strip_prefix(b"--data=")?;

    let folder = Path::new(OsStr::from_bytes(data)).parent()?;
    folder.ends_with("demo").then(|| folder.to_owned())
}

#[cfg(test)]
mod tests {
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn a_port_that_is_taken_for_tcp_or_udp_is_not_drawn() {
        let tcp = TcpListener::bind("127.0.0.1:0").unwrap();
        let udp = UdpSocket::bind("127.0.0.1:0").unwrap();
        let taken = [tcp.local_addr().unwrap().port(), udp.local_addr().unwrap().port()];

        let ports = ServerPorts::first_free(taken.into_iter().chain(PORT_RANGE), &BTreeSet::new()).unwrap();
        assert_ne!(ports.http, ports.listen);
        assert!(
            PORT_RANGE.contains(&ports.http) && PORT_RANGE.contains(&ports.listen),
            "{ports:?}"
        );

        let error = ServerPorts::first_free(taken.into_iter(), &BTreeSet::new()).unwrap_err();
        assert!(error.to_string().contains("cannot listen at 127.0.0.1"));
    }

    #[test]
    fn the_ports_of_a_demo_whose_server_is_down_are_not_drawn() {
        let place = tempfile::tempdir().unwrap();
        let folder = place.path().join("demo");
        fs::create_dir(&folder).unwrap();
        let theirs = ServerPorts::choose_and_save(&folder).unwrap();

        // A shell poses as an agent of that demo: it has the same arguments, and runs until its input is closed.
        let data = format!("--data={}/h1", folder.display());
        fs::write(place.path().join("agent"), "read -r line").unwrap();
        let mut command = Command::new("sh");
        let mut agent = command
            .args(["agent", &data])
            .current_dir(&place)
            .stdin(Stdio::piped())
            .spawn()
            .unwrap();

        let reserved = hearsay_testing::until_seen(
            "the ports of the other demo",
            || ports_of_running_demos().unwrap(),
            |reserved| reserved.contains(&theirs.http) && reserved.contains(&theirs.listen),
        );
        agent.wait().unwrap();

        assert!(ServerPorts::first_free([theirs.http, theirs.listen].into_iter(), &reserved).is_err());
    }
}

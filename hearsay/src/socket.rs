//! Chooses the path of the agent's Unix socket when `--api` names none. The agent uses this to create its socket, and
//! the other commands to find it.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use rustix::fs::{Access, access};
use rustix::process::geteuid;

use crate::error::Error;

/// The socket's folder for an agent that runs as a system service.
const SERVICE_FOLDER: &str = "/run/hearsay";

const SOCKET_NAME: &str = "agent.sock";

/// Returns the socket path for a new agent: in the service's folder if that is writable, and otherwise in the user's
/// own folder, which it creates.
pub(crate) fn prepare_path() -> Result<PathBuf, Error> {
    let service = Path::new(SERVICE_FOLDER);
    if access(service, Access::WRITE_OK | Access::EXEC_OK).is_ok() {
        return Ok(service.join(SOCKET_NAME));
    }

    let folder = user_folder();
    let created = DirBuilder::new().recursive(true).mode(0o700).create(&folder);
    let created = created.and_then(|()| {
        if is_private_folder(&folder) {
            Ok(())
        } else {
            Err(io::Error::other("others can change it"))
        }
    });
    created.map_err(|error| {
        Error::Failed(format!(
            "cannot use {}: {error}. Name a socket with --api",
            folder.display()
        ))
    })?;

    Ok(folder.join(SOCKET_NAME))
}

/// Returns the socket for a command that names none: the first default socket that accepts a connection, if one does.
pub(crate) fn find() -> PathBuf {
    let private_folder = Some(user_folder()).filter(|folder| is_private_folder(folder));
    let sockets: Vec<_> = [Some(SERVICE_FOLDER.into()), private_folder]
        .into_iter()
        .flatten()
        .map(|folder| folder.join(SOCKET_NAME))
        .collect();

    let answers = |socket: &&PathBuf| UnixStream::connect(socket).is_ok();
    // If no socket answers, prefer one that exists, so that the caller's error message names that file.
    let found = sockets
        .iter()
        .find(answers)
        .or_else(|| sockets.iter().find(|socket| socket.exists()));
    found.unwrap_or(&sockets[0]).clone()
}

/// Returns the socket's folder for an agent that a user starts by hand.
fn user_folder() -> PathBuf {
    let runtime = std::env::var_os("XDG_RUNTIME_DIR").filter(|folder| !folder.is_empty());
    let user = || PathBuf::from(format!("/tmp/hearsay-{}", geteuid().as_raw()));
    runtime.map_or_else(user, |folder| Path::new(&folder).join("hearsay"))
}

/// Returns whether a folder belongs to this user and nobody else can write to it. This matters because anybody can
/// create a folder of the expected name in `/tmp`, and put a socket there.
fn is_private_folder(folder: &Path) -> bool {
    fs::symlink_metadata(folder)
        .is_ok_and(|metadata| metadata.is_dir() && metadata.uid() == geteuid().as_raw() && metadata.mode() & 0o022 == 0)
}

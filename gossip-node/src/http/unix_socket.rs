//! Creates the Unix socket of the agent's HTTP API, sets who may access it, and removes it at the end.

use std::io;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _, PermissionsExt as _, chown};
use std::path::{Path, PathBuf};

use axum::serve::Listener;
use socket2::{Domain, SockAddr, Socket, Type};
use tokio::net::{UnixListener, UnixStream};

use crate::Error;

/// Group whose members may use the socket.
const SOCKET_GROUP: &str = "hearsay";

/// A listening Unix socket that removes its file when it is dropped.
pub(super) struct UnixSocket {
    path: PathBuf,
    /// The inode of the socket file. It is checked before the removal, because another agent may have created a new
    /// file at this path.
    inode: Option<u64>,
    listener: UnixListener,
}

impl UnixSocket {
    /// Binds the socket, replacing a stale socket file at which nobody listens any more.
    pub(super) async fn bind(path: PathBuf) -> Result<Self, Error> {
        let config_error = |problem: String| Error::config("api", format!("{}: {problem}", path.display()));

        if std::fs::symlink_metadata(&path).is_ok_and(|file| file.file_type().is_socket()) {
            match UnixStream::connect(&path).await {
                Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
                    std::fs::remove_file(&path).map_err(|error| config_error(error.to_string()))?;
                }
                // Other errors count as in use too, because a full accept queue also makes the connection fail.
                _ => {
                    return Err(config_error(
                        "another agent serves this socket: stop it, or name another one".to_owned(),
                    ));
                }
            }
        }

        let listener = listen(&path).map_err(|error| config_error(format!("cannot listen: {error}")))?;
        Ok(Self { inode: inode(&path), path, listener })
    }
}

fn inode(path: &Path) -> Option<u64> {
    path.symlink_metadata().ok().map(|file| file.ino())
}

/// Binds and listens. The file's permissions are set before anybody can connect.
fn listen(path: &Path) -> io::Result<UnixListener> {
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    socket.bind(&SockAddr::unix(path)?)?;

    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o660))?;
    if let Some(group) = group_id(&std::fs::read_to_string("/etc/group").unwrap_or_default()) {
        // Only root and members of the group may do this. For other users, the socket keeps their own group.
        let _ = chown(path, None, Some(group));
    }

    socket.listen(1024)?;
    socket.set_nonblocking(true)?;
    UnixListener::from_std(socket.into())
}

/// Finds the id of the group `hearsay` in the contents of `/etc/group`.
fn group_id(groups: &str) -> Option<u32> {
    let fields = groups.lines().map(|line| line.split(':').collect::<Vec<_>>());
    fields
        .filter(|fields| fields[0] == SOCKET_GROUP)
        .find_map(|fields| fields.get(2)?.parse().ok())
}

impl Drop for UnixSocket {
    fn drop(&mut self) {
        if inode(&self.path) == self.inode {
            let _ = std::fs::remove_file(&self.path);
        }
    }
}

impl Listener for UnixSocket {
    type Io = UnixStream;
    type Addr = tokio::net::unix::SocketAddr;

    async fn accept(&mut self) -> (Self::Io, Self::Addr) {
        Listener::accept(&mut self.listener).await
    }

    fn local_addr(&self) -> io::Result<Self::Addr> {
        self.listener.local_addr()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_group_is_found_by_its_whole_name() {
        assert_eq!(group_id("root:x:0:\nhearsay2:x:7:\nhearsay:x:990:a,b\n"), Some(990));
        assert_eq!(group_id("root:x:0:\nbroken\n\nhearsay\n"), None);
    }
}

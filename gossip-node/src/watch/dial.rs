//! Opens one connection of a watcher, and tells the driver what happens to it.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::timeout;

use super::keep_alive;
use super::watching::{DialId, DialNews, Ending};
use super::wire::{Ends, MAGIC, Path, Ticket, WELCOME_LEN};
use crate::handle::WeakHandle;

/// The timeout for connecting, and that for the welcome.
const STEP_TIMEOUT: Duration = Duration::from_secs(5);

/// A ticket that no member has granted. A running member answers it with a goodbye.
const NO_TICKET: Ticket = Ticket([0; 16]);

/// Runs until the connection has ended.
pub(super) async fn run(agent: WeakHandle, id: DialId, ticket: Option<Ticket>) {
    // Telling fails only if the agent has ended.
    let tell = async |news| drop(agent.with(move |driver| driver.on_dial_news(id, news)).await);

    let mut stream = match connect(id.member).await {
        Ok(stream) => stream,
        Err(ending) => return tell(DialNews::Ended(ending)).await,
    };
    tell(DialNews::Accepted).await;

    let greeting = timeout(STEP_TIMEOUT, greet(&mut stream, ticket.unwrap_or(NO_TICKET))).await;
    let ending = match greeting {
        Ok(Ok(Some(path))) => {
            tell(DialNews::Welcomed(path)).await;
            keep_alive(&stream);
            stream
                .read_u8()
                .await
                .map_or_else(|error| ending_of(&error), |_| Ending::Dismissed)
        }
        Ok(Ok(None)) | Err(_) => Ending::Dismissed,
        Ok(Err(error)) => ending_of(&error),
    };
    tell(DialNews::Ended(ending)).await;
}

async fn connect(to: SocketAddr) -> Result<TcpStream, Ending> {
    let connecting = async {
        let socket = if to.is_ipv4() {
            TcpSocket::new_v4()
        } else {
            TcpSocket::new_v6()
        }?;
        // Otherwise no agent could listen at the port that the kernel chooses for this connection.
        socket.set_reuseaddr(cfg!(unix))?;
        socket.connect(to).await
    };

    match timeout(STEP_TIMEOUT, connecting).await {
        Ok(Ok(stream)) => Ok(stream),
        Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => Err(Ending::Refused),
        Ok(Err(error)) if error.kind() == ErrorKind::ConnectionReset => Err(Ending::Reset),
        Ok(Err(_)) | Err(_) => Err(Ending::Unreachable),
    }
}

/// Sends the hello. Returns `None` if the response is anything but the member's welcome.
async fn greet(stream: &mut TcpStream, ticket: Ticket) -> io::Result<Option<Path>> {
    let ends = Ends {
        watcher: stream.local_addr()?,
        watched: stream.peer_addr()?,
    };
    stream.write_all(&ticket.hello()).await?;
    if stream.read_u8().await? != MAGIC {
        return Ok(None);
    }

    let mut welcome = [MAGIC; WELCOME_LEN];
    stream.read_exact(&mut welcome[1..]).await?;
    Ok(ticket.read_welcome(welcome, ends))
}

fn ending_of(error: &io::Error) -> Ending {
    if error.kind() == ErrorKind::UnexpectedEof {
        Ending::Closed
    } else {
        Ending::Reset
    }
}

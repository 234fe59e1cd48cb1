//! The receiving side of long messages. It accepts connections, limits their number and memory, and passes each message
//! to the inbox from which the application takes it.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::inbox::Inbox;
use super::link::{Link, LinkListener};
use super::protocol::{FRAME_MAX, LONG_MESSAGE_MAX, ReceiverHandshake, Refusal, SHORT_FRAME_MAX};
use super::{FRAME_TIMEOUT, LongMessage, TAKE_TIMEOUT};
use crate::Driver;
use crate::handle::WeakHandle;

/// The maximum number of open connections. Further senders wait to be accepted.
const CONNECTIONS_MAX: usize = 256;

/// The maximum total size of the messages that are being received or wait for the application, in bytes.
const MEMORY_MAX: usize = 4 * LONG_MESSAGE_MAX;

/// The timeout for the hello, which is the sender's first frame.
const HELLO_TIMEOUT: Duration = Duration::from_secs(3);
/// The time to wait for gossip to confirm that the sender is a live member.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(3);
/// The time to wait until enough memory for a message is free.
const MEMORY_TIMEOUT: Duration = Duration::from_secs(5);

/// The pause between two checks of a sender's membership, and after a failure to accept a connection.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Accepts connections until the task is aborted, and serves each one in a task of its own.
pub(super) async fn run(mut listener: LinkListener, agent: WeakHandle, inbox: Arc<Inbox>) {
    let mut connections = JoinSet::new();
    let memory = Arc::new(Semaphore::new(MEMORY_MAX));
    loop {
        tokio::select! {
            Some(_) = connections.join_next() => {}
            accepted = listener.accept(), if connections.len() < CONNECTIONS_MAX => match accepted {
                Ok(link) => {
                    connections.spawn(serve_connection(link, agent.clone(), Arc::clone(&inbox), Arc::clone(&memory)));
                }
                // The process may have run out of file descriptors, so it pauses before the next attempt.
                Err(_) => sleep(RETRY_INTERVAL).await,
            }
        }
    }
}

/// Serves one connection, and counts its message as received or refused.
async fn serve_connection(mut link: Link, agent: WeakHandle, inbox: Arc<Inbox>, memory: Arc<Semaphore>) {
    let is_taken = receive_message(&mut link, &agent, &inbox, &memory)
        .await
        .unwrap_or(false);

    let count = move |driver: &mut Driver| {
        if is_taken {
            driver.long_messages.received += 1;
        } else {
            driver.long_messages.refused += 1;
        }
    };
    // This fails only if the agent has ended.
    let _ = agent.with(count).await;
}

/// Receives one message, and returns true if the application has taken it. Failures are not logged here, because the
/// sender reports them.
async fn receive_message(link: &mut Link, agent: &WeakHandle, inbox: &Inbox, memory: &Semaphore) -> io::Result<bool> {
    let to_io_error = |refusal: Refusal| io::Error::other(refusal.reason());
    let hello = link.read(SHORT_FRAME_MAX, HELLO_TIMEOUT).await?;
    let identity = agent.with(|driver| driver.identity()).await.map_err(io::Error::other)?;
    let handshake = match ReceiverHandshake::new(&identity, &hello) {
        Ok(handshake) => handshake,
        Err(refusal) => return link.write(&refusal.cleartext_reply()).await.map(|()| false),
    };

    // `memory_permit` holds the memory for the message until this function returns.
    let address = handshake.from;
    let memory_permit = admit(&handshake, agent, memory).await;
    let verdict = memory_permit.as_ref().map(drop).map_err(|&refusal| refusal);
    let (reply, receiving) = handshake.reply(verdict);
    link.write(&reply).await?;
    let Some(mut receiving) = receiving else {
        return Ok(false);
    };

    let payload = loop {
        let frame = link.read(FRAME_MAX, FRAME_TIMEOUT).await?;
        if let Some(payload) = receiving.on_frame(&frame).map_err(to_io_error)? {
            break payload;
        }
    };

    let who = agent
        .with(move |driver| driver.member_name(address))
        .await
        .map_err(io::Error::other)?;
    let is_taken = inbox.offer(LongMessage { who, address, payload }, TAKE_TIMEOUT).await;

    let receipt = receiving
        .receipt(if is_taken { Ok(()) } else { Err(Refusal::NotTaken) })
        .map_err(to_io_error)?;
    // The application's verdict stands even if the receipt cannot be sent.
    let _ = link.write(&receipt).await;
    Ok(is_taken)
}

/// Checks that the sender is a live member, and reserves memory for its message. The check waits for a while, because a
/// member that has just joined can connect before the gossip about it arrives.
async fn admit<'a>(
    hello: &ReceiverHandshake,
    agent: &WeakHandle,
    memory: &'a Semaphore,
) -> Result<SemaphorePermit<'a>, Refusal> {
    let from = hello.from;
    let deadline = Instant::now() + MEMBER_TIMEOUT;
    let is_live = move |driver: &mut Driver| driver.node.member(&from).is_some_and(|member| member.state.is_live());
    while !agent.with(is_live).await.unwrap_or(false) {
        if Instant::now() >= deadline {
            return Err(Refusal::NotAMember);
        }
        sleep(RETRY_INTERVAL).await;
    }

    let acquired = timeout(MEMORY_TIMEOUT, memory.acquire_many(hello.len as u32)).await;
    acquired.ok().and_then(Result::ok).ok_or(Refusal::Busy)
}

//! Waits for the reply to a message that was sent to another task. The control server and the home share this with the
//! agent.

use tokio::sync::{mpsc, oneshot};

/// Waits for the `reply` to a message that was sent to `queue`. Returns `None` if the task that reads the queue has
/// dropped the message, or has ended without replying. That task must keep the queue open until its last reply.
///
/// Waiting for `reply` alone could take for ever. A sender first reserves room in the queue, and then adds its message.
/// If another thread drops the queue's receiver between these steps, the send still succeeds. The message then stays in
/// the queue until the last sender is gone, and keeps the channel of its reply open.
pub async fn wait_for_reply<M, R>(queue: &mpsc::Sender<M>, mut reply: oneshot::Receiver<R>) -> Option<R> {
    tokio::select! {
        biased;
        result = &mut reply => result.ok(),
        // The task may have replied and ended since the first branch was polled.
        () = queue.closed() => reply.try_recv().ok(),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_message_that_arrives_just_after_the_end_gets_no_reply() {
        let (queue, receiver) = mpsc::channel(1);
        let (message, reply) = oneshot::channel::<()>();

        // These are the two steps of `send`, with the end of the task between them.
        let room = queue.reserve().await.unwrap();
        drop(receiver);
        room.send(message);

        let waited = tokio::time::timeout(Duration::from_secs(60), wait_for_reply(&queue, reply)).await;
        assert_eq!(waited, Ok(None));
    }

    #[tokio::test]
    async fn the_last_reply_before_the_end_arrives() {
        let (queue, mut receiver) = mpsc::channel::<oneshot::Sender<&str>>(1);
        let (message, reply) = oneshot::channel();
        queue.send(message).await.unwrap();

        tokio::spawn(async move { receiver.recv().await.unwrap().send("stopped") });

        assert_eq!(wait_for_reply(&queue, reply).await, Some("stopped"));
        assert!(queue.is_closed());
    }
}

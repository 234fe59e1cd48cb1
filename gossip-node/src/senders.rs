//! Streams whose items say which process of which member has sent them.
//!
//! `Event` and `Answer` cannot gain fields, because programs may build them and match on all of them. So these items
//! are types of their own.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures_core::Stream;

use crate::{Answer, Answers, Event, EventKind, Events, Origin, Stamp};

/// An entry of the history with its sender, from [`Events::with_senders`].
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct Entry {
    /// The entry's number.
    pub id: u64,
    /// The time at which the entry was appended, in milliseconds since 1970.
    pub at: u64,
    /// The name of the member that the entry comes from or is about, or its address if it has no name.
    pub who: String,
    /// The address and the generation of that member. It is `None` only for a gap of entries that this reader missed.
    pub sender: Option<Origin>,
    /// The Lamport time of an event or query. Other kinds of entry have the default stamp.
    pub stamp: Stamp,
    /// Kind and contents.
    pub what: EventKind,
}

/// An answer with its sender, from [`Answers::with_senders`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Reply {
    /// The name of the member that answered, or its address if it has no name.
    pub who: String,
    /// The address and the generation of that member.
    pub sender: Origin,
    /// The bytes that the member's application answered with.
    pub payload: Bytes,
}

/// [`Events`] as a [`Stream`] of [`Entry`], or [`Answers`] as a stream of [`Reply`].
#[derive(Debug)]
pub struct WithSenders<S>(S);

impl Events {
    /// Returns the same reader, with items that also have their sender's address and generation, and their stamp.
    #[must_use]
    pub const fn with_senders(self) -> WithSenders<Self> {
        WithSenders(self)
    }
}

impl Answers {
    /// Returns the same answers, as items that also have their sender's address and generation.
    #[must_use]
    pub const fn with_senders(self) -> WithSenders<Self> {
        WithSenders(self)
    }
}

impl<S> WithSenders<S>
where
    Self: Stream + Unpin,
{
    /// Waits for the next item, or returns `None` at the end. Nothing is lost if the wait is cancelled.
    pub async fn next(&mut self) -> Option<<Self as Stream>::Item> {
        std::future::poll_fn(|context| Pin::new(&mut *self).poll_next(context)).await
    }
}

impl Stream for WithSenders<Events> {
    type Item = Entry;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Entry>> {
        let Some(Event { id, at, who, what }) = ready!(Pin::new(&mut self.0).poll_next(context)) else {
            return Poll::Ready(None);
        };

        let details = self.0.details();
        Poll::Ready(Some(Entry {
            id,
            at,
            who,
            sender: details.origin,
            stamp: details.stamp,
            what,
        }))
    }
}

impl Stream for WithSenders<Answers> {
    type Item = Reply;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Reply>> {
        let answer = ready!(self.0.poll_answer(context));
        Poll::Ready(answer.map(|(Answer { who, payload }, sender)| Reply { who, sender, payload }))
    }
}

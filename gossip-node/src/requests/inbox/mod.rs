//! Holds the requests that have arrived, and knows the handlers and streams that want them.
//!
//! A request goes to the handler for its name, or else to a stream for its name, or else to a stream for all. If none
//! of these exists in Rust, it is *listed*: readers of the history see it while it is open. It takes no room there.

mod pool;

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use super::machine::Ticket;
use super::{Actions, RESERVED_PREFIX, Request};
use crate::Event;
use pool::Pool;
#[cfg(feature = "http")]
pub(crate) use pool::TakeError;
pub(super) use pool::{Arrival, OpenRequest};

/// Starts the task for a request.
type Handler = Arc<dyn Fn(Request) + Send + Sync>;

/// The inbox, which the driver shares with all handles.
#[derive(Clone)]
pub(crate) struct Inbox {
    state: Arc<Mutex<InboxState>>,
    pub(super) actions: Actions,
}

#[derive(Default)]
struct InboxState {
    pool: Pool,
    handlers: BTreeMap<String, Handler>,
    listeners: BTreeMap<u64, Interest>,
    last_listener: u64,
    has_ended: bool,
}

/// What a [`Listener`] waits for.
struct Interest {
    /// `None` stands for all names that nobody else wants.
    name: Option<String>,
    /// True if its requests are not listed.
    replaces_history: bool,
    waker: Option<Waker>,
}

/// Where a new request goes.
pub(super) enum Route {
    Handler(Handler),
    Stream,
    History,
    /// The name is reserved, and nobody serves it.
    Nowhere,
}

/// What a reader of the history does with a listed request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(not(feature = "http"), allow(dead_code))]
pub(crate) enum Access {
    Ignore,
    /// The reader sees the request, and does not act on it without taking it first.
    Observe,
    /// The reader sees the request, and may act on it.
    Show,
    /// The reader sees the request only if it can take it.
    Take,
}

/// The access of a reader to the requests with some names, and to the others.
#[derive(Debug, Clone)]
pub(crate) struct RequestFilter {
    pub(crate) names: Vec<String>,
    pub(crate) named: Access,
    pub(crate) others: Access,
}

impl RequestFilter {
    pub(crate) const fn for_all(access: Access) -> Self {
        Self { names: Vec::new(), named: access, others: access }
    }
}

impl Interest {
    fn wants(&self, name: &str) -> bool {
        self.name
            .as_ref()
            .map_or_else(|| !name.starts_with(RESERVED_PREFIX), |wanted| wanted == name)
    }
}

impl InboxState {
    fn is_claimed(listeners: &BTreeMap<u64, Interest>, name: &str) -> bool {
        listeners
            .values()
            .any(|interest| interest.name.as_deref() == Some(name))
    }

    fn wake(&mut self, is_concerned: impl Fn(&Interest) -> bool) {
        let concerned = self.listeners.values_mut().filter(|interest| is_concerned(interest));
        concerned
            .filter_map(|interest| interest.waker.take())
            .for_each(Waker::wake);
    }
}

impl Inbox {
    pub(super) fn new(actions: Actions) -> Self {
        Self { state: Arc::default(), actions }
    }

    fn lock(&self) -> MutexGuard<'_, InboxState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets the handler for a name, and gives it the requests that wait.
    pub(super) fn set_handler(&self, name: &str, handler: Handler) {
        let mut state = self.lock();
        if state.has_ended {
            return;
        }
        // The application's values are dropped outside of the lock, since they may hold a stream.
        let _replaced = state.handlers.insert(name.to_owned(), handler);
        drop(state);
        self.serve_waiting(name);
    }

    fn serve_waiting(&self, name: &str) {
        let take = || {
            let mut state = self.lock();
            let handler = Arc::clone(state.handlers.get(name)?);
            let number = state.pool.take_next(Some(name), |_| true)?;
            Some((handler, state.pool.remove(number)?))
        };
        while let Some((handler, arrival)) = take() {
            handler(Request::new(arrival, self.actions.clone()));
        }
    }

    pub(super) fn route(&self, name: &str) -> Route {
        let state = self.lock();
        if let Some(handler) = state.handlers.get(name) {
            Route::Handler(Arc::clone(handler))
        } else if state
            .listeners
            .values()
            .any(|interest| interest.replaces_history && interest.wants(name))
        {
            Route::Stream
        } else if name.starts_with(RESERVED_PREFIX) {
            Route::Nowhere
        } else {
            Route::History
        }
    }

    pub(super) fn insert(&self, request: OpenRequest) {
        let name = request.arrival.name.clone();
        let mut state = self.lock();
        state.pool.insert(request);
        state.wake(|interest| interest.wants(&name));

        // Another thread may have set a handler since the request was routed.
        if state.handlers.contains_key(&name) {
            drop(state);
            self.serve_waiting(&name);
        }
    }

    /// Removes a request whose caller no longer waits. Returns false if Rust code has it.
    pub(super) fn withdraw(&self, ticket: Ticket) -> bool {
        let pool = &mut self.lock().pool;
        pool.number_of(ticket).and_then(|number| pool.remove(number)).is_some()
    }

    /// Runs a function on the waiting requests.
    fn with_pool<R>(&self, function: impl FnOnce(&mut Pool) -> R) -> R {
        function(&mut self.lock().pool)
    }

    /// Returns true if this is the number of an open request, or of one that was answered lately.
    pub(crate) fn knows(&self, number: u64) -> bool {
        self.with_pool(|pool| pool.entry(number).is_some() || pool.was_answered(number))
    }

    pub(super) fn answer(&self, number: u64) -> Option<Ticket> {
        self.with_pool(|pool| pool.answer(number))
    }

    pub(super) fn next_expiry(&self) -> Option<gossip_core::Instant> {
        self.with_pool(|pool| pool.next_expiry())
    }

    pub(super) fn pop_untouched(&self, until: gossip_core::Instant) -> Option<Arrival> {
        self.with_pool(|pool| pool.pop_untouched(until))
    }

    /// Takes a request that a reader has observed. With `is_shared`, it only gives the reader the turn of the handlers
    /// for all queries.
    #[cfg(feature = "http")]
    pub(crate) fn take_number(&self, number: u64, is_shared: bool) -> Result<(), TakeError> {
        self.with_pool(|pool| {
            if is_shared {
                pool.share(number)
            } else {
                pool.take(number)
            }
        })
    }

    /// Returns the first listed request among these numbers that a reader gets, and moves the range past it.
    pub(crate) fn read(&self, numbers: &mut Range<u64>, filter: &RequestFilter) -> Option<Event> {
        let InboxState { pool, listeners, .. } = &mut *self.lock();

        while let Some((number, name)) = pool.first_in(numbers.clone()) {
            numbers.start = number + 1;
            let is_named = filter.names.iter().any(|wanted| wanted == name);

            let is_read = match if is_named { filter.named } else { filter.others } {
                Access::Ignore => false,
                Access::Observe => true,
                Access::Show => {
                    pool.mark_shown(number);
                    true
                }
                Access::Take => (is_named || !InboxState::is_claimed(listeners, name)) && pool.take(number).is_ok(),
            };
            if is_read {
                return pool.entry(number).cloned();
            }
        }
        None
    }

    /// Registers a stream in Rust.
    pub(super) fn listen_instead_of_history(&self, name: Option<&str>) -> Listener {
        self.register(name, true)
    }

    /// Registers a client of the HTTP API, whose requests are still listed.
    #[cfg(feature = "http")]
    pub(crate) fn listen(&self, name: Option<&str>) -> Listener {
        self.register(name, false)
    }

    fn register(&self, name: Option<&str>, replaces_history: bool) -> Listener {
        let mut state = self.lock();
        state.last_listener += 1;
        let id = state.last_listener;

        let interest = Interest {
            name: name.map(str::to_owned),
            replaces_history,
            waker: None,
        };
        state.listeners.insert(id, interest);
        Listener { inbox: self.clone(), id }
    }

    /// Drops the handlers and ends the streams. An agent that has ended cannot respond, so no handler should start.
    pub(super) fn end(&self) {
        let mut state = self.lock();
        state.has_ended = true;
        state.pool = Pool::default();
        state.wake(|_| true);

        let _handlers = std::mem::take(&mut state.handlers);
        drop(state);
    }
}

impl fmt::Debug for Inbox {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Inbox").finish_non_exhaustive()
    }
}

/// A claim to requests, which lasts until it is dropped.
#[derive(Debug)]
pub(crate) struct Listener {
    inbox: Inbox,
    id: u64,
}

impl Listener {
    /// Takes the next request, and returns what `read` makes of its number. Returns `None` when the agent has ended.
    fn poll_take<R>(&self, context: &Context<'_>, read: impl FnOnce(&mut Pool, u64) -> Option<R>) -> Poll<Option<R>> {
        let InboxState { pool, listeners, has_ended, .. } = &mut *self.inbox.lock();
        if *has_ended {
            return Poll::Ready(None);
        }

        let name = listeners[&self.id].name.as_deref();
        if let Some(number) = pool.take_next(name, |name| InboxState::is_claimed(listeners, name)) {
            return Poll::Ready(read(pool, number));
        }
        listeners
            .entry(self.id)
            .and_modify(|interest| interest.waker = Some(context.waker().clone()));
        Poll::Pending
    }

    pub(super) fn poll_request(&self, context: &Context<'_>) -> Poll<Option<Request>> {
        let arrival = self.poll_take(context, Pool::remove);
        arrival.map(|arrival| Some(Request::new(arrival?, self.inbox.actions.clone())))
    }

    /// Waits for a request, and takes it. It stays in the inbox, to be answered by its number.
    #[cfg(feature = "http")]
    pub(crate) async fn next_entry(&self) -> Option<Event> {
        std::future::poll_fn(|context| self.poll_take(context, |pool, number| pool.entry(number).cloned())).await
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        let mut state = self.inbox.lock();
        // The requests with its name are now free for the streams that take all.
        if state
            .listeners
            .remove(&self.id)
            .is_some_and(|interest| interest.name.is_some())
        {
            state.wake(|interest| interest.name.is_none());
        }
    }
}

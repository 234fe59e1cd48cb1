//! Defines what an application gives to a set of shards, and hides its types from the rest of the library.

use std::any::Any;
use std::error::Error;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// A service that keeps a state for each key, at whichever member owns the key. [`Agent::serve_shards`] runs it, and
/// [`Shards`] has a whole program.
///
/// The service itself stays at its member, so it is the place for settings and connections. Only the states move.
///
/// [`Agent::serve_shards`]: crate::Agent::serve_shards
/// [`Shards`]: crate::Shards
pub trait ShardService: Send + Sync + 'static {
    /// The state of one key. It moves between members as JSON, so a time in it should be a
    /// [`SystemTime`](std::time::SystemTime), which is as exact as the members' clocks agree. During an upgrade, both
    /// releases of your program must be able to read the state.
    type State: Serialize + DeserializeOwned + Send + 'static;
    /// The argument of a call, of up to 1 MiB as JSON.
    type Request: Serialize + DeserializeOwned + Send + 'static;
    /// The result of a call, of up to 1 MiB as JSON.
    type Response: Serialize + DeserializeOwned + Send + 'static;

    /// The number of keys at one member from which on calls of further keys fail. Keys that move there are still taken.
    const KEYS_MAX: usize = 1_000_000;

    /// Returns the state for a key that has none at any member: it is new, has [ended](Self::has_ended), or was at a
    /// member that has crashed. Implement it as an `async fn`, which may read a database.
    ///
    /// # Errors
    /// An error fails the call as [`NotRun`](crate::CallError::NotRun), and the next call tries again.
    fn start(&self, key: &str) -> impl Future<Output = Result<Self::State, Box<dyn Error + Send + Sync>>> + Send;

    /// Handles a call. Implement it as an `async fn`. The calls of one key run one at a time, and different keys run
    /// concurrently.
    ///
    /// A key cannot move during a call. So a call is cancelled once it has run for 10 s and its caller has given up.
    ///
    /// # Errors
    /// The caller gets an error as [`Refused`](crate::CallError::Refused), and a panic as
    /// [`MayHaveRun`](crate::CallError::MayHaveRun). Either way the key keeps its state, with any changes.
    fn handle(
        &self,
        key: &str,
        state: &mut Self::State,
        request: Self::Request,
    ) -> impl Future<Output = Result<Self::Response, Box<dyn Error + Send + Sync>>> + Send;

    /// Combines two states of one key. That is needed only after a member was wrongly declared dead, as in a
    /// partition, so that the key was served in two places.
    ///
    /// Usually one of the states has begun anew. If the key was just moving, both continue the same state, and a
    /// sum counts their common past twice. For an exact count, keep one number for each start of the key.
    fn merge(&self, state: &mut Self::State, other: Self::State);

    /// Returns true if the key can be forgotten, which frees its memory. This is asked before and after each call, and
    /// about every 10 s. So `handle` can still get a state that has just ended. By default, keys never end.
    fn has_ended(&self, _state: &Self::State) -> bool {
        false
    }
}

/// All that a member has of one key's state.
#[derive(Debug, Default)]
pub(super) struct Value {
    state: Option<Box<dyn Any + Send>>,
    /// States that have arrived as JSON. They are read when needed, so a move is quick, and a state that this release
    /// of the application cannot read is not lost.
    pub(super) unread: Vec<Bytes>,
}

impl Value {
    pub(super) fn is_empty(&self) -> bool {
        self.state.is_none() && self.unread.is_empty()
    }
}

/// The end of a call at the member that holds its key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Outcome {
    Done(Bytes),
    NotRun(String),
    Refused(String),
    /// The call may have had an effect, but has no response.
    Unfinished(String),
}

/// A [`ShardService`] without its types.
pub(super) trait AnyService: Send + Sync {
    fn keys_max(&self) -> usize;

    /// Runs a call, after starting the key if it has no state. The future may panic.
    fn run<'a>(
        &'a self,
        key: &'a str,
        value: &'a mut Value,
        request: &'a [u8],
    ) -> Pin<Box<dyn Future<Output = Outcome> + Send + 'a>>;

    /// Merges the unread states into the state, and removes that if the key has ended.
    fn tidy(&self, value: &mut Value) -> Result<(), StateError>;

    /// Returns the state as JSON, without the unread ones.
    fn export(&self, value: &Value) -> Result<Option<Bytes>, StateError>;
}

/// The application's failure to deal with a state.
#[derive(Debug, thiserror::Error)]
pub(super) enum StateError {
    #[error("its state cannot be read ({0}): run a release of the program that can read it")]
    Unreadable(serde_json::Error),
    #[error("its state cannot be written as JSON ({0}): change the type of the state")]
    Unwritable(serde_json::Error),
    #[error("the service has panicked over its state")]
    Panicked,
}

impl<S: ShardService> AnyService for S {
    fn keys_max(&self) -> usize {
        S::KEYS_MAX
    }

    fn run<'a>(
        &'a self,
        key: &'a str,
        value: &'a mut Value,
        request: &'a [u8],
    ) -> Pin<Box<dyn Future<Output = Outcome> + Send + 'a>> {
        Box::pin(async move {
            let request = match serde_json::from_slice(request) {
                Ok(request) => request,
                Err(error) => return Outcome::NotRun(format!("the request is not of the expected type: {error}")),
            };
            if let Err(error) = self.tidy(value) {
                return Outcome::NotRun(format!("the key {key:?} is out of order, because {error}"));
            }

            let state = match &mut value.state {
                Some(state) => state,
                none => match self.start(key).await {
                    Ok(state) => none.insert(Box::new(state)),
                    Err(error) => return Outcome::NotRun(format!("the key {key:?} could not be started: {error}")),
                },
            };

            let response = self.handle(key, state.downcast_mut().expect(OWN_TYPE), request).await;
            match response.map(|response| serde_json::to_vec(&response)) {
                Ok(Ok(json)) => Outcome::Done(json.into()),
                Ok(Err(error)) => Outcome::Unfinished(format!("its response cannot be written as JSON: {error}")),
                Err(error) => Outcome::Refused(error.to_string()),
            }
        })
    }

    fn tidy(&self, value: &mut Value) -> Result<(), StateError> {
        without_panic(|| {
            while let Some(json) = value.unread.last() {
                let other: S::State = serde_json::from_slice(json).map_err(StateError::Unreadable)?;
                // It is removed first, so that a merge that panics is not repeated.
                value.unread.pop();
                match &mut value.state {
                    Some(state) => self.merge(state.downcast_mut().expect(OWN_TYPE), other),
                    none => *none = Some(Box::new(other)),
                }
            }
            value.unread.shrink_to_fit();

            value
                .state
                .take_if(|state| self.has_ended(state.downcast_ref().expect(OWN_TYPE)));
            Ok(())
        })
    }

    fn export(&self, value: &Value) -> Result<Option<Bytes>, StateError> {
        let Some(state) = &value.state else { return Ok(None) };
        let state: &S::State = state.downcast_ref().expect(OWN_TYPE);
        let json = without_panic(|| serde_json::to_vec(state).map_err(StateError::Unwritable))?;
        Ok(Some(json.into()))
    }
}

const OWN_TYPE: &str = "a service gets only the states that it has made";

fn without_panic<T>(function: impl FnOnce() -> Result<T, StateError>) -> Result<T, StateError> {
    catch_unwind(AssertUnwindSafe(function)).unwrap_or(Err(StateError::Panicked))
}

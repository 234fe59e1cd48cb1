//! The provider's pool of connections to PostgreSQL, with failover between the servers of a URL. The connections keep
//! no session state, so a pooler such as PgBouncer may sit in between.
//!
//! A monitor task chooses a server and watches it. All connections belong to one [`ServerTerm`], the period in which
//! that server is in use, and are closed together when the term ends.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::{Result, anyhow, bail};
use deadpool::Runtime;
use deadpool::managed::{self, Metrics, Object, PoolError, QueueMode, RecycleError, RecycleResult, Timeouts};
use hearsay_service::postgres::{self, PostgresSession, PostgresTarget, ServerAddress, ServerFit};
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_postgres::Client;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::{Lane, STATEMENT_TIMEOUT, SqlError};

/// The interval between two probes of the server. It is also how long the monitor waits for the response to a probe
/// before it looks for another server.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// The interval at which further searches for a server start while an unresponsive server keeps the first search
/// waiting.
const SEARCH_INTERVAL: Duration = Duration::from_secs(2);

/// The minimum pause after a failed search.
const SEARCH_RETRY_DELAY: Duration = Duration::from_millis(200);

/// Time after which an unused connection is closed.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// The result of the last search for a server: the new term, or the reason for the failure. It is `None` until the
/// first search has ended.
type SearchResult = Option<Result<Arc<ServerTerm>, Arc<postgres::PostgresError>>>;

pub(super) struct PostgresPool {
    monitor: Arc<ServerMonitor>,
    /// The monitor's task, which starts with the first statement.
    task: OnceLock<JoinSet<()>>,
}

/// Chooses the server to use, and replaces it when it fails.
struct ServerMonitor {
    target: Arc<PostgresTarget>,
    /// The database's name in the log.
    name: Arc<str>,
    last_search: watch::Sender<SearchResult>,
    /// Signals that a statement is waiting for a server.
    demand: Notify,
}

/// The period in which one server is in use, with the connections to that server.
struct ServerTerm {
    /// One pool for each [`Lane`], which is a kind of work with its own connections.
    pools: Vec<managed::Pool<SessionManager>>,
    /// The time that the monitor's own connection to this server took to open.
    handshake_time: Duration,
    /// Cancelled when the term ends.
    ended: CancellationToken,
}

/// Opens the connections of one term.
#[derive(Clone)]
struct SessionManager {
    target: Arc<PostgresTarget>,
    server: ServerAddress,
    /// The fit of the server's role to the URL when the term began.
    fit: ServerFit,
    term_ended: CancellationToken,
}

/// A connection in use. If the lease is dropped without `release`, the connection is closed, but it keeps its slot in
/// the pool until the server has ended its statement.
pub(super) struct ConnectionLease {
    slot: Option<Object<SessionManager>>,
    term_ended: CancellationToken,
}

impl PostgresPool {
    pub(super) fn new(url: &str, name: Arc<str>) -> Result<Self> {
        let target = Arc::new(PostgresTarget::parse(url)?);
        let monitor = Arc::new(ServerMonitor {
            target,
            name,
            last_search: watch::Sender::new(None),
            demand: Notify::new(),
        });
        Ok(Self { monitor, task: OnceLock::new() })
    }

    pub(super) fn location(&self) -> String {
        self.monitor.target.location()
    }

    /// Waits for a connection. Extends `deadline` by the duration of the very first search for a server, and by the
    /// wait for the connection, up to the time that a handshake with this server has taken.
    pub(super) async fn lease(&self, lane: Lane, deadline: &mut Instant) -> Result<ConnectionLease, SqlError> {
        let term = self.current_term(deadline).await?;
        let start = Instant::now();
        let latest_deadline = *deadline + term.handshake_time;
        let pool = term.pools[lane as usize].clone();
        let term_ended = term.ended.clone();
        let timeouts = Timeouts {
            wait: Some(latest_deadline.saturating_duration_since(start)),
            ..Timeouts::new()
        };

        // The handshake runs in its own task, so that it survives a caller that times out, and serves the next caller.
        let acquire = tokio::spawn(async move { term_ended.run_until_cancelled(pool.timeout_get(&timeouts)).await });
        let acquired = timeout_at(latest_deadline, acquire).await;
        *deadline = latest_deadline.min(*deadline + start.elapsed());

        match acquired {
            Ok(Ok(Some(Ok(slot)))) => Ok(ConnectionLease { slot: Some(slot), term_ended: term.ended.clone() }),
            Ok(Ok(Some(Err(PoolError::Backend(reason))))) => Err(SqlError::ConnectionLost(reason.to_string())),
            Ok(Ok(None | Some(Err(PoolError::Closed)))) => Err(connection_lost()),
            _ => Err(SqlError::Other(
                "no connection was free in time: it is silent, overloaded or locked".to_owned(),
            )),
        }
    }

    /// Returns the current term. If there is none, it waits for the result of the monitor's next search.
    async fn current_term(&self, deadline: &mut Instant) -> Result<Arc<ServerTerm>, SqlError> {
        let start = Instant::now();
        let mut searches = self.monitor.last_search.subscribe();
        let last = searches.borrow_and_update().clone();
        let reason = match last {
            Some(Ok(term)) if !term.ended.is_cancelled() => return Ok(term),
            Some(Ok(_)) => Some("none of its servers responds".to_owned()),
            Some(Err(failure)) => Some(failure.to_string()),
            None => None,
        };

        if let Some(reason) = reason {
            self.monitor.demand.notify_one();
            let _ = timeout_at((start + STATEMENT_TIMEOUT).min(*deadline), searches.changed())
                .await
                .map_err(|_| SqlError::Other(reason))?;
        } else {
            // No search has ended yet, so this may be the first statement.
            self.task
                .get_or_init(|| JoinSet::from_iter([Arc::clone(&self.monitor).run()]));
            let _ = searches.changed().await;
            *deadline += start.elapsed();
        }

        searches
            .borrow()
            .clone()
            .ok_or_else(connection_lost)?
            .map_err(|reason| SqlError::Other(reason.to_string()))
    }
}

fn connection_lost() -> SqlError {
    SqlError::ConnectionLost("the connection to its server is lost".to_owned())
}

impl ServerMonitor {
    /// Begins a term with the best server, and a new term whenever that server is lost or a better one appears.
    async fn run(self: Arc<Self>) {
        let mut next = self.find_server().await;
        let mut is_first = true;
        loop {
            let (session, fit) = next;
            if !is_first {
                info!("{} uses the server {}", self.name, session.server());
            }
            is_first = false;

            let term = Arc::new(ServerTerm::new(&self.target, &session, fit));
            self.last_search.send_replace(Some(Ok(Arc::clone(&term))));

            let successor = tokio::select! {
                successor = self.probe_server(&session, fit, &term) => successor,
                better = self.find_at_least(ServerFit::Best), if fit < ServerFit::Best => Ok(better),
                () = session.closed() => Err(anyhow!("the connection is lost")),
                () = term.ended.cancelled() => Err(anyhow!("its role has changed")),
            };

            term.ended.cancel();
            term.pools.iter().for_each(managed::Pool::close);
            let reason = successor.as_ref().map_or_else(
                |reason| format!("{reason:#}"),
                |_| "another connection serves better".to_owned(),
            );
            warn!("{} leaves the server {}: {reason}", self.name, session.server());
            drop(session);

            next = match successor {
                Ok(successor) => successor,
                Err(_) => self.find_server().await,
            };
        }
    }

    /// Probes the current server until it must be left. Returns a session that replaces the current one, or else the
    /// reason for leaving. A slow server is left only if a search succeeds before the probe is answered.
    async fn probe_server(
        &self,
        session: &PostgresSession,
        fit: ServerFit,
        term: &ServerTerm,
    ) -> Result<(PostgresSession, ServerFit)> {
        loop {
            sleep(PROBE_INTERVAL).await;
            tokio::select! {
                biased;
                current_fit = session.query_fit() => if current_fit? != fit {
                    bail!("its role has changed");
                },
                successor = self.find_at_least(fit) => return Ok(successor),
            }

            for pool in &term.pools {
                pool.retain(|_, metrics| metrics.last_used() < IDLE_TIMEOUT);
            }
        }
    }

    /// Searches until it finds a server. Each failure is published to the waiting statements, and the next search
    /// starts only when a statement needs a server.
    async fn find_server(&self) -> (PostgresSession, ServerFit) {
        loop {
            match self.search().await {
                Ok(found) => return found,
                Err(reason) => drop(self.last_search.send_replace(Some(Err(Arc::new(reason))))),
            }

            sleep(SEARCH_RETRY_DELAY).await;
            self.demand.notified().await;
        }
    }

    /// Searches at intervals until it finds a server that matches the URL at least as well as `fit_min`.
    async fn find_at_least(&self, fit_min: ServerFit) -> (PostgresSession, ServerFit) {
        loop {
            sleep(PROBE_INTERVAL).await;
            if let Some(found) = self.search().await.ok().filter(|(_, fit)| *fit >= fit_min) {
                return found;
            }
        }
    }

    /// Searches the servers of the URL. While the first search waits for an unresponsive server, further short searches
    /// run, so that the promotion of a standby that the first search has already passed is noticed.
    async fn search(&self) -> Result<(PostgresSession, ServerFit), postgres::PostgresError> {
        let short_searches = async {
            let mut deadline = Instant::now() + SEARCH_INTERVAL;
            loop {
                tokio::time::sleep_until(deadline).await;
                deadline = Instant::now() + SEARCH_INTERVAL;
                if let Ok(Ok(found)) = timeout_at(deadline, self.target.connect_best()).await {
                    return Ok(found);
                }
            }
        };

        tokio::select! {
            found = self.target.connect_best() => found,
            found = short_searches => found,
        }
    }
}

impl ServerTerm {
    fn new(target: &Arc<PostgresTarget>, session: &PostgresSession, fit: ServerFit) -> Self {
        let ended = CancellationToken::new();
        let manager = SessionManager {
            target: Arc::clone(target),
            server: session.server().clone(),
            fit,
            term_ended: ended.clone(),
        };
        let pool = |lane: Lane| {
            let builder = managed::Pool::builder(manager.clone()).max_size(lane.pool_size());
            builder
                .queue_mode(QueueMode::Lifo)
                .runtime(Runtime::Tokio1)
                .build()
                .expect("the runtime is set")
        };
        Self {
            pools: Lane::ALL.map(pool).into(),
            handshake_time: session.handshake_time(),
            ended,
        }
    }
}

impl managed::Manager for SessionManager {
    /// The session is `None` after a dropped [`ConnectionLease`] has taken it to close it.
    type Type = Option<PostgresSession>;
    type Error = postgres::PostgresError;

    async fn create(&self) -> Result<Self::Type, Self::Error> {
        let (session, fit) = self.target.open(&self.server).await?;
        // A proxy or a setting can give new connections a worse role than the monitor's connection has, which ends the
        // term.
        if !fit.as_ref().is_ok_and(|&fit| fit >= self.fit) {
            self.term_ended.cancel();
        }
        fit.map(|_| Some(session))
    }

    async fn recycle(&self, session: &mut Self::Type, _: &Metrics) -> RecycleResult<Self::Error> {
        let is_open = session.as_ref().is_some_and(|session| !session.client().is_closed());
        if is_open {
            Ok(())
        } else {
            Err(RecycleError::message("closed"))
        }
    }
}

impl ConnectionLease {
    fn session(&self) -> &PostgresSession {
        self.slot
            .as_deref()
            .and_then(Option::as_ref)
            .expect("only the end of a lease takes its session")
    }

    pub(super) fn client(&self) -> &Client {
        self.session().client()
    }

    /// Fails if the connection is closed or its term has ended.
    pub(super) fn check_open(&self) -> Result<(), SqlError> {
        if self.term_ended.is_cancelled() || self.client().is_closed() {
            Err(connection_lost())
        } else {
            Ok(())
        }
    }

    /// Runs `work`, but cancels it and fails if the connection is lost or the term ends.
    pub(super) async fn run_while_open<T>(&self, work: impl Future<Output = T>) -> Result<T, SqlError> {
        tokio::select! {
            biased;
            result = work => Ok(result),
            _ = self.term_ended.run_until_cancelled(self.session().closed()) => Err(connection_lost()),
        }
    }

    /// Returns the connection to the pool. It must have no running statement and no open transaction.
    pub(super) fn release(mut self) {
        self.slot = None;
    }
}

impl Drop for ConnectionLease {
    /// Closes a connection that was not released. It cannot be reused, because a late cancellation of its statement
    /// could hit the next statement.
    fn drop(&mut self) {
        let (Some(mut slot), Ok(runtime)) = (self.slot.take(), tokio::runtime::Handle::try_current()) else {
            return;
        };
        let Some(session) = Option::take(&mut slot) else {
            return;
        };

        let term_ended = self.term_ended.clone();
        runtime.spawn(async move {
            let mut close = std::pin::pin!(session.close());
            if term_ended.run_until_cancelled(&mut close).await.is_none() {
                let _ = timeout(STATEMENT_TIMEOUT, close).await;
            }
            drop(slot);
        });
    }
}

//! Tests the provider's interface to SQL databases: its separate connection pools for commands and for history, the
//! cancellation of abandoned statements, and the outcome of interrupted writes.
//!
//! The tests use SQLite and a fake PostgreSQL server. The status 503 means that a write has failed, and 502 that its
//! outcome is unknown.

use std::sync::atomic::Ordering;

use futures_util::FutureExt as _;
use futures_util::future::join_all;
use parking_lot::Mutex;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use super::*;

const HOUR: Duration = Duration::from_secs(3600);

/// A query that runs until it is cancelled.
const ENDLESS_QUERY: &str = "WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT count(*) FROM n";

/// Opens a database with the empty table `notes`. The database is named `it`, and the metrics count its failures under
/// the limit `database`.
async fn open_sqlite() -> (TempDir, Sql) {
    let folder = TempDir::new().unwrap();
    let sql = Sql::sqlite(&folder.path().join("test.db"), "it", LimitCounters::new(&["database"]));
    sql.ensure_schema("test", "CREATE TABLE notes (text TEXT)")
        .await
        .unwrap();
    (folder, sql)
}

/// Returns the statement that inserts a note.
fn insert_note(text: &str) -> Statement {
    Statement::One("INSERT INTO notes VALUES (?1)", cells![text])
}

async fn read_notes(sql: &Sql) -> Vec<String> {
    sql.read("SELECT text FROM notes ORDER BY rowid", cells![])
        .await
        .unwrap()
        .iter()
        .map(|row| row.text(0))
        .collect()
}

/// Polls a future once so that its work begins, and returns it unfinished.
fn poll_once<F: Future>(future: F) -> std::pin::Pin<Box<F>> {
    let mut future = Box::pin(future);
    assert!((&mut future).now_or_never().is_none());
    future
}

#[tokio::test]
async fn charts_leave_room_and_end_when_they_are_abandoned() {
    let (_folder, sql) = open_sqlite().await;
    let charts = sql.for_history().with_timeout(HOUR);
    // More long queries than there are connections for them. Commands and short work on history must still get through.
    let running: Vec<_> = (0..12)
        .map(|_| poll_once(charts.read(ENDLESS_QUERY, cells![])))
        .collect();

    read_notes(&sql).await;
    read_notes(&sql.for_history()).await;

    drop(running);
    read_notes(&sql.with_timeout(2 * STATEMENT_TIMEOUT)).await;
}

#[tokio::test]
async fn a_command_overtakes_history_and_failed_writes_leave_nothing() {
    let (_folder, sql) = open_sqlite().await;
    let history = sql.for_history();
    let endless = || vec![insert_note("never"), Statement::One(ENDLESS_QUERY, cells![])];
    assert_eq!(
        sql.with_timeout(Duration::from_millis(20))
            .write(endless())
            .await
            .err()
            .unwrap()
            .status,
        503
    );

    let running = poll_once(history.write(endless()));
    let waiting = [(&history, "a"), (&history, "b"), (&sql, "command")]
        .map(|(handle, text)| poll_once(handle.write(vec![insert_note(text)])));

    drop(running);
    join_all(waiting).await;
    assert_eq!(read_notes(&sql).await, ["command", "a", "b"]);
}

#[tokio::test]
async fn the_log_starts_again() {
    let (folder, sql) = open_sqlite().await;
    for _ in 0..60 {
        let insert = Statement::One("INSERT INTO notes VALUES (zeroblob(1000000))", cells![]);
        sql.for_history().with_timeout(HOUR).write(vec![insert]).await.unwrap();
    }

    // 60 MB were written, so a smaller write-ahead log shows that a checkpoint has reset it.
    assert!(folder.path().join("test.db-wal").metadata().unwrap().len() < 40_000_000);
}

#[tokio::test]
async fn deletions_share_only_a_rewrite_that_begins_after_them() {
    let (_folder, sql) = open_sqlite().await;
    let SqlEngine::Sqlite(pool) = &*sql.engine else {
        unreachable!()
    };

    for round in 1..=2 {
        // A scrub removes the remains of deleted rows. The endless write holds all ten back, so that they share one.
        let writer = poll_once(sql.write(vec![Statement::One(ENDLESS_QUERY, cells![])]));
        let scrubs: Vec<_> = (0..10).map(|_| poll_once(sql.scrub(VacuumPolicy::IfSmall))).collect();
        drop(writer);

        assert!(join_all(scrubs).await.into_iter().all(Result::unwrap));
        assert_eq!(pool.scrub_count.load(Ordering::SeqCst), round);
    }
}

/// A fake server that speaks enough of PostgreSQL's protocol for statements without parameters and results.
#[derive(Default)]
struct FakePostgres {
    /// The server never responds to a query that contains this text. An empty text matches every query.
    hangs_at: Mutex<Option<&'static str>>,
    /// The server closes the connection at the next query that contains this text.
    closes_at: Mutex<Option<&'static str>>,
    /// The received queries, and `cancel` for each cancellation.
    log: watch::Sender<Vec<String>>,
}

impl FakePostgres {
    /// Starts `N` servers, and returns them with a client whose URL lists them all.
    async fn start<const N: usize>() -> ([Arc<Self>; N], Sql) {
        let fakes = std::array::from_fn(|_| Arc::<Self>::default());
        let mut hosts = Vec::new();
        for fake in fakes.clone() {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            hosts.push(listener.local_addr().unwrap().to_string());
            tokio::spawn(async move {
                while let Ok((socket, _)) = listener.accept().await {
                    tokio::spawn(Arc::clone(&fake).serve(socket));
                }
            });
        }

        let url = format!("postgres://u@{}/d?sslmode=disable", hosts.join(","));
        (
            fakes,
            Sql::postgres(&url, "it", LimitCounters::new(&["database"])).unwrap(),
        )
    }

    async fn serve(self: Arc<Self>, mut socket: TcpStream) -> std::io::Result<()> {
        // This code marks a CancelRequest.
        if Self::read_message(&mut socket)
            .await?
            .starts_with(&80_877_102_u32.to_be_bytes())
        {
            self.log.send_modify(|log| log.push("cancel".to_owned()));
            return Ok(());
        }

        // `R` is the message AuthenticationOk, and `Z` is ReadyForQuery.
        socket.write_all(b"R\0\0\0\x08\0\0\0\0").await?;
        loop {
            socket.write_all(b"Z\0\0\0\x05I").await?;
            socket.read_u8().await?;
            let query = String::from_utf8(Self::read_message(&mut socket).await?).unwrap();
            self.log.send_modify(|log| log.push(query.clone()));

            if self.closes_at.lock().take_if(|text| query.contains(*text)).is_some() {
                return Ok(());
            }
            if self.hangs_at.lock().is_some_and(|text| query.contains(text)) {
                std::future::pending::<()>().await;
            }
        }
    }

    /// Reads a message's length, which includes its own four bytes, and returns the rest of the message.
    async fn read_message(socket: &mut TcpStream) -> std::io::Result<Vec<u8>> {
        let mut body = vec![0; socket.read_u32().await? as usize - 4];
        socket.read_exact(&mut body).await.map(|_| body)
    }

    fn count_queries(&self, text: &str) -> usize {
        self.log.borrow().iter().filter(|query| query.contains(text)).count()
    }

    /// Waits until `count` entries of the log contain `text`.
    async fn wait_for_queries(&self, text: &str, count: usize) {
        let mut changes = self.log.subscribe();
        while self.count_queries(text) < count {
            tokio::time::timeout(10 * STATEMENT_TIMEOUT, changes.changed())
                .await
                .expect(text)
                .unwrap();
        }
    }
}

/// Runs `text` as a write without parameters (`Statement::Schema`), and returns 200 or the status of the error.
async fn write_status(sql: Sql, text: &'static str) -> u16 {
    sql.write(vec![Statement::Schema(text)])
        .await
        .map_or_else(|problem| problem.status, |_| 200)
}

#[tokio::test]
async fn only_a_write_that_was_not_committed_is_repeated() {
    let ([server], sql) = FakePostgres::start().await;

    *server.closes_at.lock() = Some("first");
    assert_eq!(
        (write_status(sql.clone(), "first").await, server.count_queries("first")),
        (200, 2)
    );

    *server.closes_at.lock() = Some("COMMIT");
    assert_eq!(
        (
            write_status(sql.clone(), "second").await,
            server.count_queries("second")
        ),
        (502, 1)
    );

    *server.hangs_at.lock() = Some("third");
    assert_eq!(
        (
            write_status(sql.with_timeout(Duration::from_millis(50)), "third").await,
            server.count_queries("COMMIT")
        ),
        (503, 2)
    );
}

#[tokio::test]
async fn abandoned_statements_are_cancelled_and_count_until_they_end() {
    let ([server], sql) = FakePostgres::start().await;
    *server.hangs_at.lock() = Some("locked");

    // Short work on history has two connections, and these statements take both.
    let tasks = [(); 2].map(|()| tokio::spawn(write_status(sql.for_history(), "locked")));
    server.wait_for_queries("locked", 2).await;

    tasks.iter().for_each(tokio::task::JoinHandle::abort);
    server.wait_for_queries("cancel", 2).await;

    assert_eq!(
        write_status(sql.for_history().with_timeout(Duration::from_millis(100)), "more").await,
        503
    );
    assert_eq!(
        (write_status(sql, "command").await, server.count_queries("more")),
        (200, 0)
    );
}

#[tokio::test]
async fn all_connections_to_a_silent_server_are_left_at_once() {
    let ([first, second], sql) = FakePostgres::start().await;

    // The second server is silent at first, so that the client settles on the first. Then they swap.
    *second.hangs_at.lock() = Some("");
    assert_eq!(write_status(sql.clone(), "before").await, 200);

    *first.hangs_at.lock() = Some("");
    *second.hangs_at.lock() = None;
    assert_eq!(
        join_all((0..12).map(|_| write_status(sql.with_timeout(10 * STATEMENT_TIMEOUT), "after"))).await,
        [200; 12]
    );
    assert_eq!(second.count_queries("after"), 12);
}

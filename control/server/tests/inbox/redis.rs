//! Tests Redis as a source of jobs, against a small mock that implements only the commands that the server sends.
//! `.ci/long integrations/redis` tests with real Redis servers.
//!
//! The server reads jobs from the stream `hearsay:tasks`, and answers in the stream `hearsay:status`.

use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use hearsay_server::{Config, Source};
use hearsay_testing::until_seen_async;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};

use super::{InboxServer, job, until_found};
use crate::support::block_writes;

#[derive(Default)]
struct RedisState {
    /// The ID and the job of each entry that was ever added to `hearsay:tasks`.
    tasks: Vec<(String, String)>,
    /// The number of entries at the start of `tasks` that count as trimmed away.
    trimmed: usize,
    /// While this is true, `XADD` fails as it does when Redis is out of memory.
    is_full: bool,
    /// All commands that the mock has received, each as its words.
    commands: Vec<Vec<String>>,
}

/// A handle to the mock Redis server.
#[derive(Clone, Default)]
struct MockRedis(Arc<Mutex<RedisState>>);

/// Encodes a text as a bulk string of the Redis protocol (RESP).
fn bulk_string(text: &str) -> String {
    format!("${}\r\n{text}\r\n", text.len())
}

/// Reads one command, and returns its words. Returns `None` when the connection has ended.
async fn read_command(stream: &mut BufReader<TcpStream>) -> Option<Vec<String>> {
    /// Reads a line such as `*3` or `$5`, and returns its number.
    async fn read_length(stream: &mut BufReader<TcpStream>) -> Option<usize> {
        let mut line = String::new();
        stream.read_line(&mut line).await.ok()?;
        line.get(1..)?.trim().parse().ok()
    }

    let mut words = Vec::new();
    for _ in 0..read_length(stream).await? {
        // The two extra bytes are the CRLF after the word.
        let mut word = vec![0; read_length(stream).await? + 2];
        stream.read_exact(&mut word).await.ok()?;
        words.push(String::from_utf8_lossy(&word).trim_end().to_owned());
    }
    Some(words)
}

impl MockRedis {
    /// Starts listening, and returns the settings of a server that uses this mock.
    async fn start(&self, data: &Path) -> Config {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let redis = self.clone();
        let mut config = crate::support::config(data);
        config.redis = Some(Source::new(
            format!("redis://{}", listener.local_addr().unwrap()),
            "ci".to_owned(),
        ));

        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(redis.clone().serve(BufReader::new(stream)));
            }
        });

        config
    }

    /// Serves one connection. The result is always `None`, and only allows `?` to end the connection.
    async fn serve(self, mut stream: BufReader<TcpStream>) -> Option<()> {
        let mut queued = 0;
        loop {
            let words = read_command(&mut stream).await?;
            // This counts the commands since `MULTI`, because `EXEC` needs one reply for each command before itself.
            queued = if words[0] == "MULTI" { 0 } else { queued + 1 };

            let response = match words[0].as_str() {
                "XREAD" => self.read_after(words.last()?).await,
                "EXISTS" => format!(":{}\r\n", self.0.lock().unwrap().tasks.len().min(1)),
                "XINFO" => self.stream_info(),
                "XADD" if self.0.lock().unwrap().is_full => "-OOM command not allowed\r\n".to_owned(),
                "EXEC" => format!("*{}\r\n{}", queued - 1, ":1\r\n".repeat(queued - 1)),
                _ => "+OK\r\n".to_owned(),
            };

            self.0.lock().unwrap().commands.push(words);
            stream.write_all(response.as_bytes()).await.ok()?;
        }
    }

    /// Answers `XREAD` with the first remaining entry after `id`, or with a null array if there is none.
    async fn read_after(&self, id: &str) -> String {
        // The pause stands in for a blocking read, so that the server does not poll in a tight loop.
        tokio::time::sleep(Duration::from_millis(20)).await;

        let RedisState { tasks, trimmed, .. } = &*self.0.lock().unwrap();
        let next_index = tasks.iter().position(|task| task.0 == id).map_or(0, |index| index + 1);
        let Some((id, job)) = tasks.get(next_index.max(*trimmed)) else {
            return "*-1\r\n".to_owned();
        };
        format!(
            "*1\r\n*2\r\n{}*1\r\n*2\r\n{}*2\r\n{}{}",
            bulk_string("hearsay:tasks"),
            bulk_string(id),
            bulk_string("job"),
            bulk_string(job)
        )
    }

    /// Answers `XINFO` about the stream of jobs.
    fn stream_info(&self) -> String {
        let RedisState { tasks, trimmed, .. } = &*self.0.lock().unwrap();
        let facts = [
            ("length", format!(":{}\r\n", tasks.len() - trimmed)),
            ("entries-added", format!(":{}\r\n", tasks.len())),
            ("last-generated-id", bulk_string(&tasks[tasks.len() - 1].0)),
            (
                "first-entry",
                format!("*2\r\n{}*0\r\n", bulk_string(&tasks[*trimmed].0)),
            ),
        ];
        format!(
            "*8\r\n{}",
            facts.map(|(name, value)| bulk_string(name) + &value).concat()
        )
    }

    /// Adds a job with the idempotency key `key`, as an entry that is `age` seconds old. Returns the entry's ID.
    fn add_job(&self, age: u64, key: &str, mut job: Value) -> String {
        let time = SystemTime::now().duration_since(UNIX_EPOCH).unwrap() - Duration::from_secs(age);
        let tasks = &mut self.0.lock().unwrap().tasks;
        let id = format!("{}-{}", time.as_millis(), tasks.len());

        job["key"] = key.into();
        tasks.push((id.clone(), job.to_string()));
        id
    }

    /// Returns the commands with this name that the server has sent.
    fn sent_commands(&self, name: &str) -> Vec<Vec<String>> {
        self.0
            .lock()
            .unwrap()
            .commands
            .iter()
            .filter(|words| words[0] == name)
            .cloned()
            .collect()
    }

    /// Waits for the server's status message of the kind `what` about the job with this key, and returns it.
    async fn until_status(&self, key: &str, what: &str) -> Value {
        // The message is the last word of `XADD KEY MAXLEN ~ N * status JSON`.
        let statuses = || {
            self.sent_commands("XADD")
                .into_iter()
                .map(|words| serde_json::from_str::<Value>(&words[7]).unwrap())
        };
        until_found(what, || {
            statuses().find(|status| status["key"] == key && status["what"] == what)
        })
        .await
    }
}

#[tokio::test]
async fn messages_are_answered_and_a_restart_reads_on() {
    let data = tempfile::tempdir().unwrap();
    let redis = MockRedis::default();
    let config = redis.start(data.path()).await;
    let site = InboxServer::new(config.clone()).await;
    let last_order = 0;
    // The host has never accepted an order, and so has no open ones.
    let mut session = site.h1.open_session(last_order, &[]).await.unwrap();
    until_found("a read", || redis.sent_commands("XREAD").pop()).await;

    // Jobs older than 10 minutes are refused, and the account `ci` has no role in the cluster of d1.
    redis.add_job(601, "old", job("h1"));
    redis.add_job(0, "foreign", job("d1"));
    redis.add_job(0, "k", job("h1"));
    let order = session.expect_order().await.number;
    // The queue is a sorted set, in which a job's number is both score and member.
    until_found("the queue", || {
        redis
            .sent_commands("ZADD")
            .pop()
            .filter(|words| words[1..] == ["hearsay:queue", "1", "1"])
    })
    .await;

    let log_bytes = 0;
    session.succeed(order, log_bytes).await;
    assert_eq!(redis.until_status("k", "job.ended").await["state"], "SUCCESSFUL");
    assert!(
        redis.until_status("old", "refused").await["detail"]
            .as_str()
            .unwrap()
            .contains("more than 10m ago")
    );
    assert_eq!(redis.until_status("foreign", "refused").await["job"], Value::Null);

    redis.add_job(0, "k", job("h1"));
    let last = redis.add_job(0, "k", job("all"));
    let repeated = redis.until_status("k", "repeated").await;
    assert_eq!(
        (&repeated["job"], &repeated["state"]),
        (&json!(1), &json!("SUCCESSFUL"))
    );
    let refused = redis.until_status("k", "refused").await;
    assert!(refused["detail"].as_str().unwrap().contains("belongs to job 1"));
    assert_eq!(refused["message"], format!("redis-{last}"));

    let written = format!("{:?}", [redis.sent_commands("XADD"), redis.sent_commands("HSET")]);
    assert!(written.contains("hearsay:host:h1") && !written.contains(":d1") && !written.contains("host\\\":\\\"d1"));

    // The closure runs while the server is down.
    let site = site.restart(config, || redis.0.lock().unwrap().commands.clear()).await;
    let first_read = until_found("a read", || redis.sent_commands("XREAD").into_iter().next()).await;
    assert_eq!(first_read.last(), Some(&last));
    assert_eq!(site.job_count().await, 1);

    site.server.end().await;
}

#[tokio::test]
async fn a_message_waits_while_the_server_cannot_save() {
    let data = tempfile::tempdir().unwrap();
    let redis = MockRedis::default();
    let site = InboxServer::new(redis.start(data.path()).await).await;

    let blocked = block_writes(data.path());
    redis.add_job(0, "k", job("h1"));
    assert_eq!(site.admin.send("POST", "/api/jobs", &[], &job("h1")).await.0, 503);

    drop(blocked);
    assert_eq!(redis.until_status("k", "job.submitted").await["job"], 1);
    assert_eq!(site.job_count().await, 1);

    site.server.end().await;
}

#[tokio::test]
async fn trimmed_entries_and_refused_writes_show_in_the_health() {
    let data = tempfile::tempdir().unwrap();
    let redis = MockRedis::default();
    let config = redis.start(data.path()).await;
    let site = InboxServer::new(config.clone()).await;

    redis.add_job(0, "a", job("h1"));
    redis.until_status("a", "job.submitted").await;
    assert_eq!(site.until_source_is("redis", "healthy").await["loss"], Value::Null);

    // While the server is down, the entries a, b and c are trimmed. It has read only a, so two are lost.
    let overflow = || {
        for key in ["b", "c", "d"] {
            redis.add_job(0, key, job("h1"));
        }
        let mut state = redis.0.lock().unwrap();
        state.trimmed = 3;
        state.is_full = true;
    };
    let site = site.restart(config, overflow).await;

    until_seen_async("the second job", async || site.job_count().await, |&jobs| jobs == 2).await;
    let failing = site.until_source_is("redis", "failing").await;
    assert!(
        failing["problem"]["detail"]
            .as_str()
            .unwrap()
            .contains("cannot write hearsay:status"),
        "{failing}"
    );
    assert!(
        failing["loss"]["detail"]
            .as_str()
            .unwrap()
            .starts_with("2 entries of hearsay:tasks"),
        "{failing}"
    );

    redis.0.lock().unwrap().is_full = false;
    site.until_source_is("redis", "healthy").await;
    redis.until_status("d", "job.submitted").await;

    site.server.end().await;
}

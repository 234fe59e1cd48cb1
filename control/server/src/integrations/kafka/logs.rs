//! Writes the output of jobs to the Kafka topic `logs`.
//!
//! Two kinds of positions, saved in the database, let the writer resume after a restart. One is the last event that was
//! checked for starting jobs. The other exists for each job whose output is not completely written, and records how
//! much of each task's output has been written.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use hearsay_control::model::job::JobId;
use hearsay_web::Problem;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::producer::Producer;
use crate::follower::FollowItem;
use crate::integrations::inbox::Inbox;
use crate::integrations::outbox::Outbox;
use crate::integrations::retry::{SourcePart, TransientError};
use crate::integrations::tail::JobTail;
use crate::store::inbox::SourcePosition;

/// The polling interval while jobs are running but have no new output.
const IDLE_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The minimum interval between two transactions that save the positions.
const SAVE_INTERVAL: Duration = Duration::from_secs(1);

/// The prefix of the name of a job's position. The job's number follows it.
const JOB_POSITION_PREFIX: &str = "logs of ";

/// A piece of a task's output.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Log {
    /// The job.
    pub job: JobId,
    /// Number of the stage.
    pub stage: u32,
    /// The host.
    pub host: String,
    /// The offset of the first byte in the task's output. A piece may arrive twice, and a jump means that output was
    /// lost.
    pub offset: u64,
    /// The bytes of output, at most 64 KiB. In JSON they are encoded as base64.
    #[serde(with = "base64_text")]
    pub data: Vec<u8>,
    /// True for the empty piece that ends the output of each task that has started.
    pub last: bool,
}

mod base64_text {
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD;
    use serde::{Deserialize as _, Deserializer, Serializer, de};

    pub(super) fn serialize<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&STANDARD.encode(bytes))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<u8>, D::Error> {
        STANDARD
            .decode(String::deserialize(deserializer)?)
            .map_err(de::Error::custom)
    }
}

/// The offset up to which each task's output has been written, by stage and host. It is `None` once the task's last
/// piece is written.
#[derive(Debug, Default, Serialize, Deserialize)]
struct WrittenOffsets(BTreeMap<u32, BTreeMap<String, Option<u64>>>);

impl WrittenOffsets {
    /// Returns the part of an item that has not been written yet, if any, and records it as written.
    fn advance(&mut self, job: JobId, item: FollowItem) -> Option<Log> {
        let (stage, host, offset, mut data, last) = match item {
            FollowItem::Output { stage, host, offset, data } => (stage, host, offset, data, false),
            FollowItem::Task(task) if !task.state.is_open() && task.started_at.is_some() => {
                (task.stage, task.host, task.log_bytes, Vec::new(), true)
            }
            _ => return None,
        };

        let saved_offset = self.0.entry(stage).or_default().entry(host.clone()).or_insert(Some(0));
        let written = (*saved_offset)?;
        let end = offset + data.len() as u64;
        if !last && end <= written {
            return None;
        }

        *saved_offset = (!last).then_some(end);
        // Drop the leading bytes that have already been written.
        let start = offset.max(written);
        let new_bytes = end.saturating_sub(start) as usize;
        data.drain(..data.len() - new_bytes);
        Some(Log { job, stage, host, offset: start, data, last })
    }
}

struct LogWriter<'a> {
    inbox: &'a Arc<Inbox>,
    producer: Producer,
    part: &'a SourcePart,
    /// The jobs being followed, each with the reader of its output and its progress.
    jobs: BTreeMap<JobId, (JobTail, WrittenOffsets)>,
    /// The jobs whose position has changed since the last save. The value is true if the database has a position for
    /// the job.
    unsaved: BTreeMap<JobId, bool>,
}

/// Resumes the jobs that have a saved position, and then writes the output of every job that starts. It returns only on
/// a failure.
pub(super) async fn write(inbox: &Arc<Inbox>, producer: Producer, part: &SourcePart) -> Result<(), TransientError> {
    let mut outbox = Outbox::open(inbox, "logs").await?;
    let mut writer = LogWriter {
        inbox,
        producer,
        part,
        jobs: BTreeMap::new(),
        unsaved: BTreeMap::new(),
    };
    for (name, value) in inbox.positions().await? {
        if let Some(job) = name.strip_prefix(JOB_POSITION_PREFIX).and_then(|job| job.parse().ok()) {
            let progress = serde_json::from_str(&value).unwrap_or_default();
            writer.follow_job(job, progress, true).await?;
        }
    }

    let mut save_at = Instant::now();
    loop {
        for status in outbox.read_statuses().await? {
            if status.what == "job.started" {
                let job = status.job.unwrap_or_default();
                writer.follow_job(job, WrittenOffsets::default(), false).await?;
            }
        }

        let is_busy = writer.write_round().await?;
        if !is_busy {
            part.record_success();
        }

        if !writer.unsaved.is_empty() && Instant::now() >= save_at {
            let positions = writer.take_unsaved_positions().chain([outbox.position()]).collect();
            inbox.save_positions(positions).await?;
            save_at = Instant::now() + SAVE_INTERVAL;
        }

        if writer.jobs.is_empty() && writer.unsaved.is_empty() {
            part.record_success();
            outbox.wait().await;
        } else if !is_busy {
            sleep(IDLE_POLL_INTERVAL).await;
        }
    }
}

/// Returns `None` instead of an error if the job is gone, or the source's account may no longer see it. A temporary
/// failure (503) stays an error.
fn none_if_gone<T>(result: Result<T, Problem>) -> Result<Option<T>, Problem> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(problem) if problem.status == 503 => Err(problem),
        Err(_) => Ok(None),
    }
}

impl LogWriter<'_> {
    /// Starts following a job. `is_saved` says that the database already has a position for it.
    async fn follow_job(&mut self, job: JobId, progress: WrittenOffsets, is_saved: bool) -> Result<(), TransientError> {
        self.unsaved.insert(job, is_saved);
        if let Some(tail) = none_if_gone(JobTail::open(self.inbox, job).await)? {
            self.jobs.insert(job, (tail, progress));
        }
        Ok(())
    }

    /// Writes the next output of each job. Returns whether any job had new items or has ended.
    async fn write_round(&mut self) -> Result<bool, TransientError> {
        let mut is_busy = false;
        let mut ended = Vec::new();
        for (&job, (tail, progress)) in &mut self.jobs {
            let items = none_if_gone(tail.poll().await)?;
            if items.is_none() || tail.has_ended() {
                ended.push(job);
            } else if items.as_ref().is_some_and(Vec::is_empty) {
                continue;
            }

            is_busy = true;
            self.unsaved.entry(job).or_insert(true);
            let pieces: Vec<_> = items
                .into_iter()
                .flatten()
                .filter_map(|item| progress.advance(job, item))
                .collect();
            if !pieces.is_empty() {
                // The job that comes with each piece selects the topic's partition.
                self.producer
                    .write(pieces.into_iter().map(|piece| (Some(job), piece)).collect())
                    .await?;
                self.part.record_success();
            }
        }

        for job in &ended {
            self.jobs.remove(job);
        }
        Ok(is_busy)
    }

    /// Takes the positions that have changed. The position of an ended job has no value, which deletes it. A job that
    /// started and ended between two saves needs no position.
    fn take_unsaved_positions(&mut self) -> impl Iterator<Item = SourcePosition> {
        std::mem::take(&mut self.unsaved)
            .into_iter()
            .filter_map(|(job, is_saved)| {
                let value = self
                    .jobs
                    .get(&job)
                    .map(|(_, progress)| serde_json::json!(progress).to_string());
                (is_saved || value.is_some()).then(|| SourcePosition {
                    source: self.inbox.source,
                    name: format!("{JOB_POSITION_PREFIX}{job}"),
                    value,
                })
            })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn output_continues_at_the_saved_offsets() {
        let mut progress: WrittenOffsets = serde_json::from_str(r#"{"1":{"h1":2,"h2":null}}"#).unwrap();
        let output = |host: &str, offset, data: &str| FollowItem::Output {
            stage: 1,
            host: host.into(),
            offset,
            data: data.into(),
        };
        let ended = |host: &str, started_at: Option<u64>| {
            let task = json!({"job":7,"stage":1,"host":host,"state":"FAILED","log_bytes":20,"started_at":started_at});
            FollowItem::Task(serde_json::from_value(task).unwrap())
        };

        let items = [
            output("h1", 0, "a"),
            output("h1", 1, "bcd"),
            output("h1", 9, "x"),
            output("h2", 0, "y"),
        ];
        let items = items
            .into_iter()
            .chain([ended("h1", Some(1)), ended("h2", Some(1)), ended("h3", None)]);
        let pieces: Vec<Log> = items.filter_map(|item| progress.advance(7, item)).collect();

        let piece = |offset, data, last| json!({"job":7,"stage":1,"host":"h1","offset":offset,"data":data,"last":last});
        assert_eq!(
            json!(pieces),
            json!([piece(2, "Y2Q=", false), piece(9, "eA==", false), piece(20, "", true)])
        );
        assert_eq!(json!(progress), json!({"1":{"h1":null,"h2":null}}));
    }
}

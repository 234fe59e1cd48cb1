//! Reads the Redis stream `tasks`, and passes each entry to the inbox. It also reports entries that were trimmed before
//! they could be read.

use std::collections::HashMap;
use std::fmt;

use anyhow::anyhow;
use hearsay_control::model::time::Time;
use redis::Value;
use redis::aio::MultiplexedConnection;
use tracing::warn;

use super::RedisConfig;
use super::tally::{EntryLoss, EntryTally, StreamInfo};
use crate::integrations::inbox::{Inbox, InboxMessage, MessageContent, MessageFormat};
use crate::integrations::retry::{SourcePart, TransientError};

/// The maximum number of entries that one `XREAD` returns.
const XREAD_COUNT: u32 = 16;
/// The longest time for which an `XREAD` waits for an entry, in milliseconds.
const XREAD_BLOCK_MS: u32 = 2000;

/// The ID of a stream entry: a time in milliseconds by the clock of Redis, and a counter.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct EntryId(pub(super) u64, pub(super) u64);

/// The response to `XREAD`: the name and the entries of each stream. An entry is its ID and a list in which field names
/// and values alternate.
type XreadResponse = Option<Vec<(Value, Vec<(String, Vec<Vec<u8>>)>)>>;

impl EntryId {
    pub(super) fn parse(text: &str) -> Result<Self, TransientError> {
        let id = text
            .split_once('-')
            .and_then(|(time, count)| Some(Self(time.parse().ok()?, count.parse().ok()?)));
        id.ok_or_else(|| TransientError(anyhow!("{text:?} is not the ID of an entry")))
    }
}

impl fmt::Display for EntryId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.0, self.1)
    }
}

/// Passes the entries of the stream to the inbox, starting after the saved position. Returns only with an error.
/// `part` tracks the health of this reader.
pub(super) async fn read(inbox: &Inbox, redis: &RedisConfig, part: &SourcePart) -> Result<(), TransientError> {
    let mut connection = redis.connect().await?;
    let stream = redis.prefixed_key("tasks");
    let position_name = format!("read {stream}");
    let tally_name = format!("tally of {stream}");

    let positions = inbox.positions().await?;
    let initial_info = query_stream_info(&mut connection, &stream).await?;
    let position = positions
        .get(&position_name)
        .map(|saved| EntryId::parse(saved))
        .transpose()?;
    let mut after = position.unwrap_or_default();
    // The last entry that already existed when reading began from the oldest entry. The inbox skips an entry up to that
    // ID if it was sent before Redis was first configured as a source of jobs.
    let mut backlog_end = initial_info.filter(|_| position.is_none()).map(|info| info.last_id);

    // The tally counts the entries that were read or reported as lost. Comparing it with the stream reveals new losses.
    let mut tally = match positions.get(&tally_name).and_then(|saved| EntryTally::parse(saved)) {
        Some(tally) => tally,
        None => {
            let tally = EntryTally::new(position, initial_info);
            inbox.save_positions(vec![inbox.position(&tally_name, tally)]).await?;
            tally
        }
    };

    loop {
        let mut command = redis::cmd("XREAD");
        command.arg((
            "COUNT",
            XREAD_COUNT,
            "BLOCK",
            XREAD_BLOCK_MS,
            "STREAMS",
            &stream,
            after.to_string(),
        ));
        let streams: XreadResponse = command.query_async(&mut connection).await?;
        let entries: Vec<_> = streams.into_iter().flatten().flat_map(|(_, entries)| entries).collect();
        let ids = entries
            .iter()
            .map(|(id, _)| EntryId::parse(id))
            .collect::<Result<Vec<_>, _>>()?;

        let info = query_stream_info(&mut connection, &stream).await?;
        let old_tally = tally;
        let loss = tally.count_read(&ids, info);
        // Save the tally before the entries are handled, so that no entry is handled without being counted.
        if tally != old_tally {
            inbox.save_positions(vec![inbox.position(&tally_name, tally)]).await?;
        }
        if let Some(loss) = loss {
            inbox.report_loss(&describe_loss(loss, &stream));
        }
        part.record_success();

        // IDs are timestamps, so the IDs of a replaced stream usually follow the saved position. If a clock was wrong
        // they do not, and reading has to start over.
        if let Some(last) = info.map(|info| info.last_id)
            && ids.is_empty()
            && last < after
        {
            warn!("{stream} in Redis ends at {last}, before the position {after}: reading it from its oldest entry");
            after = EntryId::default();
            backlog_end = Some(last);
        }

        for (id, (_, fields)) in ids.into_iter().zip(entries) {
            after = id;
            let message = InboxMessage {
                id: format!("redis-{after}"),
                sent_at: Time(after.0),
                was_waiting: backlog_end.is_some_and(|end| after <= end),
                content: parse_entry(&fields),
            };
            inbox
                .handle_message(&message, Some(inbox.position(&position_name, after)))
                .await;
        }
    }
}

/// Returns the warning about a loss.
fn describe_loss(loss: EntryLoss, stream: &str) -> String {
    let what = match loss {
        EntryLoss::Entries(1) => format!("1 entry of {stream} in Redis was"),
        EntryLoss::Entries(count) => format!("{count} entries of {stream} in Redis were"),
        EntryLoss::Possible => format!("entries of {stream} in Redis may have been"),
    };
    format!("{what} trimmed or deleted before being read: send such jobs again, and raise MAXLEN")
}

/// Parses the fields of an entry, which must be a single field `job` with JSON.
fn parse_entry(fields: &[Vec<u8>]) -> MessageContent {
    match fields {
        [name, job] if name == b"job" => MessageContent::parse(job, MessageFormat::Json),
        _ => MessageContent::invalid("an entry has exactly one field, `job`: XADD STREAM * job JSON".to_owned()),
    }
}

/// Queries `XINFO STREAM`. Returns `None` if the stream does not exist.
async fn query_stream_info(
    connection: &mut MultiplexedConnection,
    stream: &str,
) -> Result<Option<StreamInfo>, TransientError> {
    if !redis::cmd("EXISTS").arg(stream).query_async::<bool>(connection).await? {
        return Ok(None);
    }

    let fields: HashMap<String, Value> = redis::cmd("XINFO")
        .arg(("STREAM", stream))
        .query_async(connection)
        .await?;
    let id = |value: Option<&Value>| match value? {
        Value::BulkString(id) => EntryId::parse(&String::from_utf8_lossy(id)).ok(),
        _ => None,
    };
    let number = |name| match fields.get(name)? {
        Value::Int(number) => u64::try_from(*number).ok(),
        _ => None,
    };
    let lacks = |name| TransientError(anyhow!("XINFO STREAM has no {name}"));

    let first_entry = fields.get("first-entry").and_then(Value::as_sequence);
    Ok(Some(StreamInfo {
        first_id: id(first_entry.and_then(<[Value]>::first)),
        last_id: id(fields.get("last-generated-id")).ok_or_else(|| lacks("last-generated-id"))?,
        length: number("length").ok_or_else(|| lacks("length"))?,
        added: number("entries-added"),
    }))
}

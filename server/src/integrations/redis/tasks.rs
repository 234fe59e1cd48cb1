//! Reads the stream `tasks`.

use std::collections::HashMap;
use std::fmt;

use control::model::time::Time;
use redis::Value;
use redis::aio::MultiplexedConnection;
use tracing::warn;

use super::Redis;
use crate::integrations::inbox::{Content, Format, Inbox, Message};
use crate::integrations::retry::Trouble;

/// Most entries of one read, and the milliseconds for which it waits.
const COUNT: u32 = 16;
const BLOCK: u32 = 2000;

/// The ID of an entry: milliseconds by the clock of Redis, and a counter.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Id(u64, u64);

/// The streams of a response with their entries, each with its ID and its fields and values in turn.
type Streams = Option<Vec<(Value, Vec<(String, Vec<Vec<u8>>)>)>>;

impl Id {
    fn parse(text: &str) -> Result<Self, Trouble> {
        let id = text.split_once('-').and_then(|(time, count)| Some(Self(time.parse().ok()?, count.parse().ok()?)));
        id.ok_or_else(|| Trouble(format!("{text:?} is not the ID of an entry")))
    }
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.0, self.1)
    }
}

pub(super) async fn read(inbox: &Inbox, redis: &Redis) -> Result<(), Trouble> {
    let (mut connection, stream) = (redis.connect().await?, redis.key("tasks"));
    let name = format!("read {stream}");
    let (mut after, mut waiting) = match inbox.positions().await?.get(&name) {
        Some(saved) => (Id::parse(saved)?, None),
        None => (Id::default(), last_id(&mut connection, &stream).await?),
    };
    loop {
        let mut read = redis::cmd("XREAD");
        read.arg(("COUNT", COUNT, "BLOCK", BLOCK, "STREAMS", &stream, after.to_string()));
        let streams: Streams = read.query_async(&mut connection).await?;
        // IDs are times, so those of a new stream usually follow the position. After a wrong clock they do not.
        if streams.is_none()
            && let Some(last) = last_id(&mut connection, &stream).await?.filter(|&last| last < after)
        {
            warn!("{stream} in Redis ends at {last}, before the position {after}: reading it from its oldest entry");
            (after, waiting) = (Id::default(), Some(last));
        }
        for (id, fields) in streams.into_iter().flatten().flat_map(|(_, entries)| entries) {
            after = Id::parse(&id)?;
            let (id, was_waiting) = (format!("redis-{after}"), Some(after) <= waiting);
            let message = Message { id, sent_at: Time(after.0), was_waiting, content: content(&fields) };
            inbox.take(&message, Some(inbox.position(&name, after))).await;
        }
    }
}

fn content(fields: &[Vec<u8>]) -> Content {
    match fields {
        [name, job] if name == b"job" => Content::read(job, Format::Json),
        _ => Content::wrong("an entry has exactly one field, `job`: XADD STREAM * job JSON".to_owned()),
    }
}

/// Returns the highest ID that a stream has ever had, even if that entry was deleted.
async fn last_id(connection: &mut MultiplexedConnection, stream: &str) -> Result<Option<Id>, Trouble> {
    if !redis::cmd("EXISTS").arg(stream).query_async::<bool>(connection).await? {
        return Ok(None);
    }
    let mut facts: HashMap<String, Value> = redis::cmd("XINFO").arg(("STREAM", stream)).query_async(connection).await?;
    match facts.remove("last-generated-id") {
        Some(Value::BulkString(id)) => Id::parse(&String::from_utf8_lossy(&id)).map(Some),
        _ => Err(Trouble("XINFO STREAM has no last-generated-id".to_owned())),
    }
}

//! Starts the queries that a client of Serf's RPC sends to the cluster, and forwards the members' responses to that
//! client.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::mpsc;
use tokio::time::sleep;

use super::commands::{RpcError, TagFilter};
use super::messages::{QueryRequest, StreamRecord, encode_message};
use crate::config::parse_address;
use crate::queries::{PING_QUERY, QueryReply, WantedReplies};
use crate::{Agent, Answers, Member, Query};

/// The pause between the last response to a query and the `done` record. The program `serf` drops responses that it
/// reads together with that record.
const DONE_RECORD_DELAY: Duration = Duration::from_millis(100);

/// A query that was sent.
pub(super) struct StartedQuery {
    /// The sequence number of the client's request.
    seq: u64,
    answers: Answers,
    /// True for the ping query of `serf reachability`. Its responses are not forwarded, because Serf's agents only
    /// acknowledge a ping.
    is_ping: bool,
}

/// Sends a query. As under Serf, unknown names select nobody, and an expression may match any part of a tag.
pub(super) async fn start(agent: &Agent, seq: u64, request: QueryRequest) -> Result<StartedQuery, RpcError> {
    let mut query = Query::new(request.name);
    query.payload = request.payload.unwrap_or_default();
    if request.timeout > 0 {
        query.timeout = Duration::from_nanos(request.timeout.unsigned_abs());
    }

    let names = request.filter_nodes.unwrap_or_default();
    let tags = request.filter_tags.unwrap_or_default();
    let is_filtered = !(names.is_empty() && tags.is_empty());
    let addresses: Vec<_> = names.iter().filter_map(|name| parse_address(name)).collect();
    let tags = TagFilter::new(tags)?;
    let filter = move |member: &Member| {
        (names.is_empty() || names.contains(&member.name) || addresses.contains(&member.address))
            && tags.matches(&member.tags)
    };

    let is_ping = query.name == PING_QUERY;
    let wanted = if request.request_ack {
        WantedReplies::AnswersAndReceipts
    } else {
        WantedReplies::Answers
    };
    let answers = agent
        .start_query(query, is_filtered.then(|| Arc::new(filter) as _), wanted)
        .await?;
    Ok(StartedQuery { seq, answers, is_ping })
}

impl StartedQuery {
    /// Forwards acknowledgements and responses to the client, and then the `done` record that ends the query.
    pub(super) async fn forward_replies(mut self, client: mpsc::Sender<Vec<u8>>) {
        let seq = self.seq;
        let send = |r#type, from, payload| {
            let no_error = "";
            client.send(encode_message(
                seq,
                no_error,
                &StreamRecord::Answer { r#type, from, payload },
            ))
        };

        while let Some(reply) = self.answers.next_reply().await {
            let _ = match reply {
                QueryReply::Receipt(from) => send("ack", from, Bytes::new()).await,
                QueryReply::Answer(answer) if !self.is_ping => send("response", answer.who, answer.payload).await,
                QueryReply::Answer(_) => continue,
            };
        }

        sleep(DONE_RECORD_DELAY).await;
        let _ = send("done", String::new(), Bytes::new()).await;
    }
}

//! Implements `hearsay receive`, which waits for one long message (sent with `hearsay send --long`) and writes it to
//! standard output. The wait has no time limit, and with `--json` the output also names the sender.

use percent_encoding::percent_decode_str;
use serde_json::json;

use crate::client::{Client, ResponseReader, TAKE_MESSAGE_PATH};
use crate::error::Error;
use crate::event::payload_body;
use crate::output;

pub(crate) async fn run(client: &Client, json: bool) -> Result<(), Error> {
    loop {
        // The request has an empty body. The response is not read as events: its body is the message itself.
        let answer = client.open_event_stream("POST", TAKE_MESSAGE_PATH, "").await?;
        // The response has no sender if the agent's wait has ended without a message.
        let Some(who) = answer.header("hearsay-who") else {
            continue;
        };
        let who = percent_decode_str(who).decode_utf8_lossy().into_owned();

        return write_message(answer, &who, json).await.map_err(|error| {
            let cause = if matches!(error, Error::Closed) {
                "the pipe is closed".to_owned()
            } else {
                error.to_string()
            };
            Error::Failed(format!(
                "a message of {} was acknowledged, but is lost: {cause}",
                output::escape(&who)
            ))
        });
    }
}

/// Reads the message from the response, and writes it to standard output. `who` is the name of its sender.
async fn write_message(mut answer: ResponseReader, who: &str, json: bool) -> Result<(), Error> {
    let mut payload = Vec::new();
    // `read_raw_line` is used because it has no timeout, and this process may have been suspended.
    while let piece = answer.read_raw_line().await.map_err(Error::failed)?
        && !piece.is_empty()
    {
        payload.extend(piece);
    }

    if json {
        let fields = [
            ("who", json!(who)),
            ("address", json!(answer.header("hearsay-address"))),
        ];
        return output::print(payload_body(&payload, fields));
    }
    output::write(&payload)
}

//! Implements `hearsay receive`, which waits for one long message (sent with `hearsay send --long`) and writes it to
//! standard output.

use percent_encoding::percent_decode_str;
use serde_json::json;

use crate::client::{Answer, Client, TAKE_MESSAGE};
use crate::error::Error;
use crate::event::body;
use crate::output;

pub(crate) async fn run(client: &Client, json: bool) -> Result<(), Error> {
    loop {
        let answer = client.stream("POST", TAKE_MESSAGE, "").await?;
        // The response has no sender if the agent's wait has ended without a message.
        let Some(who) = answer.header("hearsay-who") else {
            continue;
        };
        let who = percent_decode_str(who).decode_utf8_lossy().into_owned();

        return write(answer, &who, json).await.map_err(|error| {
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
async fn write(mut answer: Answer, who: &str, json: bool) -> Result<(), Error> {
    let mut payload = Vec::new();
    // `bytes` is used because it has no timeout, and this process may have been suspended.
    while let piece = answer.bytes().await.map_err(Error::failed)?
        && !piece.is_empty()
    {
        payload.extend(piece);
    }

    if json {
        let fields = [
            ("who", json!(who)),
            ("address", json!(answer.header("hearsay-address"))),
        ];
        return output::print(body(&payload, fields));
    }
    output::write(&payload)
}

//! Implements `hearsay counters`, which prints the local agent's counters. The text output omits counters that are 0.

use crate::client::Client;
use crate::error::Error;

pub(crate) async fn run(client: &Client, json: bool) -> Result<(), Error> {
    super::info::print_fields(&client.get("/api/counters").await?, json, |count| count != 0)
}

use serde_json::json;

use crate::client::Client;
use crate::error::Error;

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Members to join through. dnssrv+NAME stands for the targets of SRV records.
    #[arg(value_name = "HOST[:PORT]", required = true)]
    seeds: Vec<String>,
}

impl Arguments {
    pub(crate) async fn run(self, client: &Client) -> Result<(), Error> {
        client.send("POST", "/api/join", &json!({ "seeds": self.seeds }).to_string()).await.map(drop)
    }
}

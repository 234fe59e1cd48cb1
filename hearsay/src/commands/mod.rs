//! Defines the top-level subcommands of the program `hearsay`, and dispatches them.

mod ask;
mod completions;
mod counters;
mod drain;
mod event;
mod info;
mod join;
mod keygen;
mod leave;
mod members;
mod on;
mod owner;
mod page;
mod query;
mod receive;
mod reload;
mod remove;
mod request;
mod seen;
mod send;
#[cfg(feature = "server")]
mod server;
#[cfg(feature = "server")]
mod server_backup;
mod state;
mod sync;
mod tags;
mod watch;

use std::io::Read as _;
use std::path::PathBuf;

use clap::Subcommand;

use crate::client::Client;
use crate::error::Error;
use crate::{admin, agent};

/// The maximum number of bytes that are read from standard input as the payload of a datagram. The agent enforces its
/// own limit, and names it in its error.
const PAYLOAD_BYTES_MAX: usize = 64 << 10;

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run an agent, a member of the cluster.
    Agent(agent::SettingsSources),
    /// Run the server that gives jobs to hosts.
    #[cfg(feature = "server")]
    Server(Box<server::ServerArguments>),
    /// List the members.
    Members(members::MembersArguments),
    /// Start an event, which all members receive.
    Event(event::EventArguments),
    /// Ask members, and print their answers.
    Query(query::QueryArguments),
    /// Ask one member, and write its response of up to 1 MiB to standard output, or fail with its error.
    Request(request::RequestArguments),
    /// Send a message to one member. It fails unless the member confirms it.
    Send(send::SendArguments),
    /// Wait for one long message, and write its bytes to standard output.
    ///
    /// The wait has no time limit. With --json it prints one object with `who`, `address`, and `payload` or
    /// `payload_base64`. If the message cannot be written, it is lost, and the command exits with 1.
    Receive,
    /// Print what happens.
    Watch(watch::WatchArguments),
    /// Run a command for each event, with the variables of Serf's event handlers.
    On(on::OnArguments),
    /// Print or change the tags of the agent, until its next start. Serf's tags_file keeps them.
    Tags(tags::TagsArguments),
    /// Set keys of this agent, and read those of all members.
    #[command(subcommand)]
    State(state::StateCommand),
    /// Print which member owns a key. Both sides of a partition own it, so this is no lock.
    Owner(owner::OwnerArguments),
    /// Give up the keys that the agent owns, as before it leaves.
    Drain(drain::DrainArguments),
    /// Print what the agent says about itself.
    Info,
    /// Print the counts of the agent that are above 0.
    Counters,
    /// Join through other members as well.
    Join(join::JoinArguments),
    /// Say goodbye and end the agent.
    Leave(leave::LeaveArguments),
    /// Remove a dead member that will not return. It then counts as left.
    Remove(remove::RemoveArguments),
    /// Read the agent's file, its variables and its keys again.
    Reload,
    /// Print the address of the agent's page for a browser.
    Page,
    #[command(flatten)]
    Admin(admin::AdminCommand),
    /// Ask the server's language model. It may propose a job, and never starts one.
    Ask(ask::AskArguments),
    /// Print a new line for a file of keys.
    Keygen(keygen::KeygenArguments),
    /// Print a script that completes the commands of a shell.
    Completions(completions::CompletionsArguments),
    /// Run an order. Only an agent starts this.
    #[cfg(feature = "tasks")]
    #[command(hide = true)]
    Runner {
        /// Folder of the order.
        folder: PathBuf,
    },
}

impl Command {
    /// Runs the command. `api` is the agent's socket from `--api`, and `json` selects output in JSON.
    pub(crate) async fn run(self, api: Option<PathBuf>, json: bool) -> Result<(), Error> {
        let client = Client::new(api.clone());
        match self {
            Self::Agent(sources) => agent::run(sources).await,
            #[cfg(feature = "server")]
            Self::Server(arguments) => arguments.run(json).await,
            Self::Members(arguments) => arguments.run(&client, json).await,
            Self::Event(arguments) => arguments.run(&client, json).await,
            Self::Query(arguments) => arguments.run(&client, json).await,
            Self::Request(arguments) => arguments.run(&client, json).await,
            Self::Send(arguments) => arguments.run(&client).await,
            Self::Watch(arguments) => arguments.run(&client, json).await,
            Self::On(arguments) => arguments.run(api.as_deref()).await,
            Self::Tags(arguments) => arguments.run(&client, json).await,
            Self::State(command) => command.run(&client, json).await,
            Self::Owner(arguments) => arguments.run(&client, json).await,
            Self::Drain(arguments) => arguments.run(&client).await,
            Self::Receive => receive::run(&client, json).await,
            Self::Info => info::run(&client, json).await,
            Self::Counters => counters::run(&client, json).await,
            Self::Join(arguments) => arguments.run(&client).await,
            Self::Leave(arguments) => arguments.run(&client).await,
            Self::Remove(arguments) => arguments.run(&client).await,
            Self::Reload => reload::run(&client, json).await,
            Self::Page => page::run(&client).await,
            // Commands with `--via` go through Kafka, so they need no login at the server.
            #[cfg(feature = "kafka")]
            Self::Admin(admin::AdminCommand::Exec(arguments)) if arguments.is_via() => arguments.run_via(json).await,
            #[cfg(feature = "kafka")]
            Self::Admin(admin::AdminCommand::Job(command)) if command.is_via() => command.run_via(json).await,
            Self::Admin(command) => command.run(json).await,
            Self::Ask(arguments) => arguments.run(&admin::login::client()?, json).await,
            Self::Keygen(arguments) => arguments.run(),
            Self::Completions(arguments) => arguments.run(),
            #[cfg(feature = "tasks")]
            Self::Runner { folder } => Ok(hearsay_host::runner::run_order(folder)?),
        }
    }
}

/// Returns a payload argument as bytes. A single `-` stands for standard input.
fn read_payload(text: String) -> Result<Vec<u8>, Error> {
    read_payload_up_to(text, PAYLOAD_BYTES_MAX)
}

/// Works like `read_payload`, but fails if standard input has more than `max` bytes.
fn read_payload_up_to(text: String, max: usize) -> Result<Vec<u8>, Error> {
    if text != "-" {
        return Ok(text.into_bytes());
    }

    let mut bytes = Vec::new();
    let read = std::io::stdin().take(max as u64 + 1).read_to_end(&mut bytes);
    read.map_err(|error| Error::Failed(format!("cannot read standard input: {error}")))?;

    if bytes.len() > max {
        return Err(Error::Failed(format!(
            "standard input has more than {max} bytes, which is too long: send less"
        )));
    }
    Ok(bytes)
}

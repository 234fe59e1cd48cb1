//! The subcommands of `hearsay` for administrators of the control plane. They call the HTTP API of the control server,
//! with the saved login of a person or program.

mod account;
mod artifact;
mod batch;
mod content;
mod demo;
pub(crate) mod exec;
mod follow;
mod get;
mod health;
mod history;
mod host;
mod import;
mod input;
mod job;
mod job_file;
mod job_list;
mod job_log;
mod job_show;
mod label;
pub(crate) mod login;
mod pages;
mod patch;
mod put;
mod reboot;
mod schedule;
mod secret;
mod service;
mod stack;
mod stats;
mod stdin;
mod submit;
mod target;
mod token;
mod update;
mod view;
mod webhook;

use clap::Subcommand;

use crate::error::Error;

#[derive(Debug, Subcommand)]
pub(crate) enum AdminCommand {
    /// Log in to a server. The other commands for hosts and jobs then use it.
    Login(login::LoginArguments),
    /// End the login at the server, and remove its file.
    Logout(login::LogoutArguments),
    /// Print the account, roles and server of the login.
    Whoami,
    /// List, add, label and remove hosts.
    #[command(subcommand)]
    Host(host::HostCommand),
    /// Run a command on hosts, and print its output. Ctrl-C cancels it.
    Exec(Box<exec::ExecArguments>),
    /// Run a command for each of many items, on whichever host is free.
    #[command(subcommand)]
    Batch(batch::BatchCommand),
    /// Copy a file or folder to hosts.
    Put(Box<put::PutArguments>),
    /// Copy files or folders from hosts.
    Get(get::GetArguments),
    /// Restart machines, all at once without --parallel, and wait until they are back.
    Reboot(reboot::RebootArguments),
    /// Install a version on hosts, and roll all of them back if one fails.
    Update(Box<update::UpdateArguments>),
    /// List and install the updates of the hosts' packages, with rollback.
    #[command(subcommand, after_help = patch::EXAMPLES)]
    Patch(patch::PatchCommand),
    /// List the components that updates have installed, with their health.
    Health(health::HealthArguments),
    /// Add, change, start and stop services, such as ZooKeeper or Redis.
    #[command(subcommand, after_help = service::EXAMPLES)]
    Service(Box<service::ServiceCommand>),
    /// List and add the stacks from which services are made.
    #[command(subcommand)]
    Stack(stack::StackCommand),
    /// Submit, list, follow, cancel and repeat jobs.
    #[command(subcommand)]
    Job(job::JobCommand),
    /// Save jobs, patches and syncs, and run them on request or at set times.
    #[command(subcommand, after_help = schedule::EXAMPLES)]
    Schedule(schedule::ScheduleCommand),
    /// Set, list and remove the passwords and keys that jobs and services use by name.
    #[command(subcommand, after_help = secret::EXAMPLES)]
    Secret(secret::SecretCommand),
    /// Upload, list and remove the files that jobs and updates use.
    #[command(subcommand)]
    Artifact(artifact::ArtifactCommand),
    /// List, add, change and remove accounts.
    #[command(subcommand)]
    Account(account::AccountCommand),
    /// List, make and remove logins for programs.
    #[command(subcommand)]
    Token(token::TokenCommand),
    /// Send failed jobs, rollbacks, lost hosts and other events to a URL or a chat.
    #[command(subcommand)]
    Webhook(webhook::WebhookCommand),
    /// Count tasks and failures.
    Stats(stats::StatsArguments),
    /// Start a server and hosts on this machine, to try this program.
    #[command(subcommand)]
    Demo(demo::DemoCommand),
    /// Print what happened: who did what, and which hosts came and went.
    History(history::HistoryArguments),
}

impl AdminCommand {
    /// Runs the subcommand. `json` is true if the user has asked for the output as JSON.
    pub(crate) async fn run(self, json: bool) -> Result<(), Error> {
        match self {
            Self::Login(arguments) => arguments.run().await,
            Self::Logout(arguments) => arguments.run().await,
            Self::Whoami => login::whoami(json).await,
            Self::Host(command) => command.run(&login::client()?, json).await,
            Self::Exec(arguments) => arguments.run(&login::client()?, json).await,
            Self::Batch(command) => command.run(&login::client()?, json).await,
            Self::Put(arguments) => arguments.run(&login::client()?, json).await,
            Self::Get(arguments) => arguments.run(&login::client()?, json).await,
            Self::Reboot(arguments) => arguments.run(&login::client()?, json).await,
            Self::Update(arguments) => arguments.run(&login::client()?, json).await,
            Self::Patch(command) => command.run(&login::client()?, json).await,
            Self::Health(arguments) => arguments.run(&login::client()?, json).await,
            Self::Service(command) => command.run(&login::client()?, json).await,
            Self::Stack(command) => command.run(&login::client()?, json).await,
            Self::Job(command) => command.run(&login::client()?, json).await,
            Self::Schedule(command) => command.run(&login::client()?, json).await,
            Self::Secret(command) => command.run(&login::client()?, json).await,
            Self::Artifact(command) => command.run(&login::client()?, json).await,
            Self::Account(command) => command.run(&login::client()?, json).await,
            Self::Token(command) => command.run(&login::client()?, json).await,
            Self::Webhook(command) => command.run(&login::client()?, json).await,
            Self::Stats(arguments) => arguments.run(&login::client()?, json).await,
            Self::Demo(command) => command.run().await,
            Self::History(arguments) => arguments.run(&login::client()?, json).await,
        }
    }
}

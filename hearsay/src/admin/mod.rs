//! The subcommands of `hearsay` for administrators of the control plane. They call the HTTP API of the control server,
//! with the saved login of a person or program.

mod account;
mod artifact;
mod batch;
mod configuration;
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
    ///
    /// The password is read from standard input. The login is valid for 30 days. It is saved in the file that
    /// HEARSAY_LOGIN names, by default hearsay/login.toml in your configuration folder.
    ///
    /// Without --ca or --fingerprint, the system's authorities must confirm the certificate. Otherwise a terminal shows
    /// its fingerprint, and the login pins it. A new login to the same address must satisfy the trust of the old one.
    /// Revocation is not checked, and redirects are not followed.
    Login(login::LoginArguments),
    /// End the login at the server, and remove its file.
    Logout(login::LogoutArguments),
    /// Print the account, roles and server of the login.
    Whoami,
    /// List, add, label and remove hosts.
    #[command(subcommand)]
    Host(host::HostCommand),
    /// Run a command on hosts, and print its output. Ctrl-C cancels it.
    ///
    /// Ctrl-C and SIGTERM cancel the job. A lost terminal or connection does not: the command tries to reconnect for 60
    /// s. If standard output is closed, as by `| head`, a job without --parallel is cancelled.
    ///
    /// Standard output and standard error of a host form one stream. Escape sequences are removed from it. `hearsay job
    /// log ID --host NAME` writes the exact bytes into a pipe or file. With --json, each task has `output` and
    /// `output_missing_bytes`, and `output_base64` if it is not UTF-8. --group, --quiet and --json hold at most 256
    /// MiB.
    ///
    /// Exit codes: 0 if the job has succeeded. 1 if it has failed, was cancelled or refused, or if the response was
    /// lost. 2 for wrong arguments or an unreadable local file. 3 if the server cannot be reached. 4 if the job has
    /// succeeded, but a part of its output is missing.
    Exec(Box<exec::ExecArguments>),
    /// Run a command for each of many items, on whichever host is free.
    #[command(subcommand)]
    Batch(batch::BatchCommand),
    /// Copy a file or folder to hosts.
    ///
    /// The content of a folder is merged into the folder at the hosts, as by `rsync -rl`. New entries get their local
    /// mode, less the set-ID and sticky bits and write permission for group and others. Existing folders keep their
    /// mode and owner. Times are not copied, hard links become separate files, and devices, sockets and pipes are
    /// refused. So is a folder where a file belongs, or the reverse.
    ///
    /// A folder is packed in TMPDIR, and each host needs room for twice its size. Its files are renamed one by one, so
    /// a reader may briefly see old and new ones.
    ///
    /// An empty pipe is refused: `put /dev/null` empties a file. A pipe whose writer has failed midway cannot be told
    /// from a complete one.
    Put(Box<put::PutArguments>),
    /// Copy files or folders from hosts.
    ///
    /// A host that fails does not stop the others. A growing file is copied up to its length at the start, and one that
    /// is rewritten meanwhile fails. The copy has the mode of the original, less the umask, the set-ID bits and write
    /// permission for group and others. Owners and times are not copied. Sockets, pipes and devices in a folder are
    /// skipped with a warning.
    ///
    /// With --json, each host has a line with `host` and either `error` or `path`, `size` and `sha256`. For a folder or
    /// a pattern, `files` takes the place of `sha256`.
    Get(get::GetArguments),
    /// Restart machines, all at once without --parallel, and wait until they are back.
    Reboot(reboot::RebootArguments),
    /// Show how hosts differ from a folder that declares packages, files and units. It changes nothing.
    ///
    /// Hosts with the same difference are listed together. There is no diff for a file that has secrets, or that not
    /// everybody may read.
    ///
    /// Exits with 0 if nothing differs, with 4 if something does, and with 1 if the folder has a mistake or a host
    /// cannot be compared.
    Plan(configuration::PlanArguments),
    /// Make hosts match a folder, and roll all of them back if one fails.
    ///
    /// This is an update whose name is the folder's, and whose version is its commit. `hearsay update` lists, shows,
    /// cancels and rolls it back, and the exit codes are the same.
    Apply(Box<configuration::ApplyArguments>),
    /// List the managed things that have changed on hosts, and the hosts that are behind their folder.
    ///
    /// The hosts that you may operate look now. The others have looked at their last health check.
    ///
    /// Exits with 4 if something is listed. Otherwise it exits with 0, or with 1 if a host could not be asked.
    Drift(configuration::DriftArguments),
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
    ///
    /// The history keeps 90 days. It has each login with the caller's address, which behind a proxy is the proxy's. A
    /// failed login with a name that no account has is recorded as (unknown), since that may be a password. After ten
    /// failures in a minute, further ones are only counted.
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
            Self::Plan(arguments) => arguments.run(&login::client()?, json).await,
            Self::Apply(arguments) => arguments.run(&login::client()?, json).await,
            Self::Drift(arguments) => arguments.run(&login::client()?, json).await,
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

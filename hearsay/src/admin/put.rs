//! Implements `hearsay put`, which copies a local file or folder to the chosen hosts by submitting a job to the server.

use std::path::PathBuf;

use hearsay_control::model::action::{Action, File};
use hearsay_control::model::options::HostOptions;

use super::artifact::folder::FolderOptions;
use super::content::LocalFiles;
use super::submit::SubmitFlags;
use super::target::TargetFlags;
use crate::client::Client;
use crate::error::Error;

#[derive(Debug, clap::Args)]
pub(crate) struct PutArguments {
    /// A file of any kind, - for standard input, or a folder whose content is copied.
    local: PathBuf,
    /// Its path at the hosts. If that ends with a slash, a file keeps its name in that folder.
    remote: String,
    /// Command of a shell that checks the file in its place, such as 'nginx -t'. If it fails, the old file comes back.
    #[arg(long, value_name = "COMMAND")]
    check: Option<String>,
    /// Mode, such as 755. Default: that of the old file, or 644, but never more readable than the local file. A new
    /// file from a pipe gets 600, and one of a folder its local mode.
    #[arg(long)]
    mode: Option<String>,
    /// Use the mode of the local file, less set-ID and sticky bits.
    #[arg(long, conflicts_with = "mode")]
    preserve: bool,
    /// USER, USER:GROUP or :GROUP. Default: those of the old file, or of the agent.
    #[arg(long)]
    owner: Option<String>,
    /// Create the missing folders above it.
    #[arg(long)]
    parents: bool,
    /// Only print how the file of each host would change. The check does not run.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    folder: FolderOptions,
    #[command(flatten)]
    target: TargetFlags,
    #[command(flatten)]
    submit: SubmitFlags,
}

impl PutArguments {
    pub(crate) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        let Self {
            local,
            remote: to,
            check,
            mode,
            preserve,
            owner,
            parents,
            dry_run,
            folder,
            target,
            submit,
        } = self;
        let mut file = File {
            to,
            content: None,
            from: None,
            mode,
            source: None,
            check,
            dry_run,
        };
        let mut local_files = LocalFiles::default();
        let stage_number = 1;
        local_files.add(stage_number, &local, &mut file, preserve, folder)?;
        if file.check.as_ref().is_some_and(|check| check.trim().is_empty()) {
            return Err(Error::Usage(
                "--check is empty: write a command, or leave the flag out".to_owned(),
            ));
        }

        let options = HostOptions { owner, parents, ..HostOptions::default() };
        let mut spec = target.into_job(&format!("put {}", file.to), Action::File(file), options)?;
        if dry_run {
            spec.name += " (dry run)";
        }

        local_files.upload(client, &mut spec).await?;
        submit.run(client, &spec, json).await
    }
}

//! `hearsay put`

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use control::model::action::{Action, File};
use control::model::options::HostOptions;

use super::exposure::PrivateFile;
use super::input;
use super::submit::Submit;
use super::target::Target;
use crate::client::Client;
use crate::error::Error;
use crate::output;

/// Remedy for files that are too long or no text.
const FETCH: &str = "let the hosts fetch it, as in hearsay exec --on all -- curl -o /PATH URL";

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// The file with the new content.
    local: PathBuf,
    /// Its path at the hosts.
    remote: String,
    /// Command of a shell that checks the file in its place, such as 'nginx -t'. If it fails, the old file comes back.
    #[arg(long, value_name = "COMMAND")]
    check: Option<String>,
    /// Mode, such as 755. Default: that of the old file, or 644.
    #[arg(long)]
    mode: Option<String>,
    /// Use the mode of the local file.
    #[arg(long, conflicts_with = "mode")]
    preserve: bool,
    /// USER, USER:GROUP or :GROUP. Default: those of the old file, or of the agent.
    #[arg(long)]
    owner: Option<String>,
    /// Only print how the file of each host would change. The check does not run.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    submit: Submit,
}

impl Arguments {
    pub(crate) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        let Self { local, remote: to, check, mut mode, preserve, owner, dry_run, target, submit } = self;
        let content = Some(read(&local)?);
        if content.as_deref() == Some("") && !local.is_file() {
            output::complain(format_args!("warning: {} gave no content, so the file will be empty", local.display()));
        }
        if check.as_ref().is_some_and(|check| check.trim().is_empty()) {
            output::complain("warning: --check is empty, so nothing is checked");
        }
        if preserve {
            let metadata = fs::metadata(&local).map_err(Error::failed)?;
            // Without setuid and setgid, which would apply to another owner there.
            mode = Some(format!("{:o}", metadata.mode() & 0o777));
        }
        let name = format!("put {to}");
        let file = File { to, content, from: None, mode, check, dry_run };
        let private = PrivateFile::find(1, &local, &file, |_| "--preserve keeps its mode".to_owned());
        let mut options = HostOptions::default();
        options.owner = owner;
        let mut spec = target.job(&name, Action::File(file), options)?;
        if dry_run {
            spec.job.name += " (dry run)";
        }
        submit.run(client, &spec, private.as_slice(), json).await
    }
}

/// Reads a file for hosts, exactly as it is.
pub(super) fn read(path: &Path) -> Result<String, Error> {
    let bytes = input::read(fs::File::open(path), path, Action::BYTES_MAX, FETCH)?;
    String::from_utf8(bytes).map_err(|_| Error::Usage(format!("{} is not text in UTF-8: {FETCH}", path.display())))
}

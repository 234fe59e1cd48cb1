//! Defines the flags that the operations of `hearsay service` share, and sends the request that starts an operation.

use std::path::{Path, PathBuf};
use std::time::Duration;

use hearsay_control::model::duration;
use serde_json::{Map, Value, json};

use super::follow;
use super::show::{Operation, OperationPreview};
use crate::admin::follow::Interrupts;
use crate::admin::target::expand_host_files;
use crate::admin::{artifact, secret, submit};
use crate::client::{Client, parse};
use crate::error::Error;
use crate::output;

// The flags that name a service's software and its secrets.
#[derive(Debug, clap::Args)]
#[group(skip)]
pub(super) struct ContentFlags {
    /// A tar archive with the software, for a stack that needs one.
    #[arg(long, value_name = "FILE")]
    package: Option<PathBuf>,
    /// A file on each host with secrets for the scripts, as lines NAME=value. An empty path removes it.
    #[arg(long, value_name = "PATH")]
    env_file: Option<String>,
    /// A variable for the scripts, with the value of a secret of `hearsay secret set`. An empty NAME removes it. May be
    /// repeated.
    #[arg(long, value_name = "VARIABLE=NAME")]
    secret: Vec<String>,
}

// The flag of the operations that may give a service new members.
#[derive(Debug, clap::Args)]
#[group(skip)]
pub(crate) struct OldDataFlag {
    /// What new members do with data that a removed service of this name has left on their hosts.
    #[arg(long, value_name = "CHOICE", value_parser = ["keep", "set-aside"])]
    old_data: Option<String>,
}

// The flags that control how an operation runs, and whether the command waits for it.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Operation")]
#[group(skip)]
pub(super) struct OperationFlags {
    /// Time within which a member must be healthy after its start, or safe to stop. Default: 1m.
    #[arg(long, value_parser = duration::parse, value_name = "TIME")]
    ready: Option<Duration>,
    /// Time for which a started member must stay healthy before the operation goes on. Default: 10s.
    #[arg(long, value_parser = duration::parse, value_name = "TIME")]
    soak: Option<Duration>,
    /// Time limit for install.sh, init.sh and each script that changes the membership. Default: 10m.
    #[arg(long, value_parser = duration::parse, value_name = "TIME")]
    timeout: Option<Duration>,
    /// Ignore safe.sh, unhealthy dependencies and a waiting rollback. `start` also lets members whose storage is lost
    /// copy from the others. It accepts no loss of data.
    #[arg(long)]
    force: bool,
    /// Accept the loss of data that a refusal has named. It overrides no other guard.
    #[arg(long)]
    accept_loss: bool,
    /// Leave out the hosts that are not connected. Removed hosts are always left out.
    #[arg(long)]
    skip_absent: bool,
    /// Print how the members' files would change, and start nothing.
    #[arg(long, conflicts_with = "detach")]
    dry_run: bool,
    /// Print the job's number, and do not wait. `hearsay service follow` waits for it later.
    #[arg(long)]
    detach: bool,
    /// Key of the request. The same key means the same operation, so a repeated command starts nothing twice.
    #[arg(long, value_parser = submit::key)]
    key: Option<String>,
}

/// Parses arguments of the form `NAME=VALUE` into a JSON object. `form` describes the expected form in an error
/// message.
pub(super) fn parse_pairs(words: &[String], form: &str) -> Result<Map<String, Value>, Error> {
    let mut pairs = Map::new();
    for word in words {
        let (name, value) = word
            .split_once('=')
            .ok_or_else(|| Error::Usage(format!("{word:?} has no `=`: {form}")))?;
        if pairs.insert(name.to_owned(), value.into()).is_some() {
            return Err(Error::Usage(format!("{name:?} is given twice: give it once")));
        }
    }
    Ok(pairs)
}

/// Expands each `@FILE` in an optional choice of hosts.
pub(super) fn expand_hosts(on: Option<String>) -> Result<Option<String>, Error> {
    let current_folder = Path::new("");
    on.map(|on| expand_host_files(&on, current_folder)).transpose()
}

/// Parses arguments of the form `ROLE=HOSTS` into a JSON object, and expands each `@FILE` among the hosts.
pub(super) fn parse_roles(words: &[String]) -> Result<Map<String, Value>, Error> {
    let mut roles = parse_pairs(words, "write --role ROLE=HOSTS")?;
    for hosts in roles.values_mut() {
        *hosts = expand_host_files(hosts.as_str().unwrap_or_default(), Path::new(""))?.into();
    }
    Ok(roles)
}

impl ContentFlags {
    /// Uploads the package, if there is one, and adds the flags to the JSON body of a request.
    pub(super) async fn add_to(self, client: &Client, mut body: Value) -> Result<Value, Error> {
        for (variable, name) in secret::parse_references(&self.secret)? {
            body["secrets"][variable] = json!(Some(name).filter(|name| !name.is_empty()));
        }

        if let Some(package) = &self.package {
            body["package"] = json!(artifact::upload(client, package).await?);
        }
        body["env_file"] = json!(self.env_file);
        Ok(body)
    }
}

impl OldDataFlag {
    /// Adds the choice to the JSON body of a request, if there is one.
    pub(super) fn add_to(self, mut body: Value) -> Value {
        if let Some(choice) = self.old_data {
            body["old_data"] = choice.into();
        }
        body
    }
}

impl OperationFlags {
    /// Starts an operation and follows it to its end. With `--detach` it only prints the job's number, and with
    /// `--dry-run` only a preview.
    pub(super) async fn run(
        self,
        client: &Client,
        (method, path): (&str, &str),
        mut body: Value,
        json: bool,
    ) -> Result<(), Error> {
        for (field, time) in [("ready", self.ready), ("soak", self.soak), ("timeout", self.timeout)] {
            body[field] = json!(time.map(duration::format));
        }
        body["force"] = self.force.into();
        body["skip_absent"] = self.skip_absent.into();
        if self.accept_loss {
            body["accept_loss"] = true.into();
        }

        if self.dry_run {
            let text = client
                .send(method, &format!("{path}?dry_run=true"), &body.to_string())
                .await?;
            return if json {
                output::print(text)
            } else {
                output::print(parse::<OperationPreview>(&text)?)
            };
        }

        // Unless the command detaches, Ctrl-C and SIGTERM cancel the job instead of ending this process.
        let interrupts = (!self.detach).then(Interrupts::catch).transpose()?;
        let has_key = self.key.is_some();
        let text = submit::send_idempotent(client, (method, path), &body.to_string(), self.key).await?;
        // `replayed` is true if the server already knew the request's key, and has returned that earlier operation.
        let Operation { id, replayed, .. } = parse(&text)?;
        if has_key && replayed {
            output::warn(format_args!("the key belongs to job {id}: nothing new starts"));
        }

        match interrupts {
            Some(interrupts) => follow::run(client, id, json, Some(interrupts)).await,
            None if json => output::print(text),
            None => output::print(format_args!("job {id}")),
        }
    }
}

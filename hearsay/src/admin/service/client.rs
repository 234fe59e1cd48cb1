//! Implements `hearsay service client` and `hearsay service password`, which give the clients of a service what they
//! need to reach it.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Component, Path, PathBuf};

use serde::Deserialize;

use super::ServiceSelector;
use crate::client::{Client, parse};
use crate::error::Error;
use crate::output::{self, escape};

#[derive(Debug, clap::Args)]
pub(crate) struct ServiceClientArguments {
    #[command(flatten)]
    service: ServiceSelector,
    /// Write the files into this folder, in place of those that it has under their names.
    #[arg(long, value_name = "DIR")]
    into: Option<PathBuf>,
}

#[derive(Deserialize)]
struct ClientFiles {
    files: BTreeMap<String, String>,
}

#[derive(Deserialize)]
struct Password {
    value: String,
}

impl ServiceClientArguments {
    pub(super) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        let text = client
            .get(&format!("{}/client", self.service.resolve_path(client).await?))
            .await?;
        let ClientFiles { files } = parse(&text)?;
        if files.is_empty() {
            let name = &self.service.name;
            return Err(Error::Failed(format!(
                "the stack of {name} has no settings for clients: `hearsay service status {name} --json` has the \
                 members' addresses"
            )));
        }

        if let Some(folder) = &self.into {
            files
                .iter()
                .try_for_each(|(name, content)| write_file(folder, name, content))?;
        }
        if json {
            return output::print(text);
        }

        for (name, content) in &files {
            if let Some(folder) = &self.into {
                output::print(escape(&folder.join(name).to_string_lossy()))?;
                continue;
            }
            // A single file gets no heading, so that it can be redirected.
            if files.len() > 1 {
                output::print(format_args!("--- {}", escape(name)))?;
            }
            content
                .lines()
                .try_for_each(|line| output::print(escape(&line.replace('\t', "    "))))?;
        }
        Ok(())
    }
}

/// Writes a file below `folder`. Refuses a name that would lead out of it.
fn write_file(folder: &Path, name: &str, content: &str) -> Result<(), Error> {
    if !Path::new(name)
        .components()
        .all(|part| matches!(part, Component::Normal(_)))
    {
        return Err(Error::Failed(format!(
            "the server names the file {name:?}, which is not in the folder"
        )));
    }

    let path = folder.join(name);
    fs::create_dir_all(path.parent().unwrap_or(folder))
        .and_then(|()| fs::write(&path, content))
        .map_err(|error| Error::Failed(format!("cannot write {}: {error}", path.display())))
}

/// Prints the generated password of the service at the API path `path`.
pub(super) async fn print_password(client: &Client, path: &str, json: bool) -> Result<(), Error> {
    let text = client.get(&format!("{path}/password")).await?;
    if json {
        output::print(text)
    } else {
        output::print(parse::<Password>(&text)?.value)
    }
}

//! Implements `hearsay stack`, which lists, shows, adds and exports the server's stacks.

use std::path::{Path, PathBuf};

use clap::Subcommand;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::artifact::source::UploadSource;
use super::artifact::{self, folder};
use crate::client::{Client, encode, parse};
use crate::error::Error;
use crate::output::{self, escape};

#[derive(Debug, Subcommand)]
pub(crate) enum StackCommand {
    /// List the stacks.
    Ls,
    /// Print the roles of a stack, and its settings with their defaults.
    Show {
        /// NAME, or NAME=VERSION.
        name: String,
    },
    /// Add a stack, or a new version of one.
    ///
    /// This needs the role admin in all clusters, because the scripts run as root. A stack may have up to 16 MiB, and
    /// cannot be removed.
    Add {
        /// The folder with stack.toml, or a tar archive of it.
        #[arg(value_name = "DIR")]
        folder: PathBuf,
    },
    /// Write the files of a stack to a new folder, to read or adapt them.
    Export {
        /// NAME, or NAME=VERSION.
        name: String,
        /// Default: the stack's name.
        #[arg(value_name = "DIR")]
        folder: Option<PathBuf>,
    },
}

/// One version of a stack, as the API reports it.
#[derive(Deserialize)]
struct Stack {
    name: String,
    version: String,
    description: String,
    /// The stacks that this stack depends on.
    needs: Vec<String>,
    /// True if a service needs a package, which is an archive with the software.
    package: bool,
    /// True if this version of the stack has run only against stand-ins for the real software.
    untested: bool,
    builtin: bool,
    latest: bool,
    settings: Map<String, Value>,
    role: Vec<StackRole>,
    /// Present if the stack passes settings named `conf.NAME` to the software.
    conf: Option<Value>,
    #[serde(default)]
    warnings: Vec<String>,
}

/// A part that a host can play in a service, such as primary or replica, with the limits on its number of hosts.
#[derive(Deserialize)]
struct StackRole {
    name: String,
    min: usize,
    max: Option<usize>,
    grow: bool,
    #[serde(default)]
    shrink: bool,
    /// The role that keeps a copy of this role's data, and so gets a host by default.
    rescue_by: Option<String>,
    /// True if `--on` gives the role no hosts.
    #[serde(default)]
    optional: bool,
    /// The role whose members can be promoted to this role.
    successor: Option<String>,
}

impl StackCommand {
    pub(crate) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        match self {
            Self::Ls => {
                let text = client.get("/api/stacks").await?;
                if json {
                    output::print_json(&text)
                } else {
                    output::print(stack_table(&parse::<Vec<Stack>>(&text)?))
                }
            }

            Self::Show { name } => {
                let is_requested = |candidate: &Stack| {
                    (candidate.latest && candidate.name == name)
                        || format!("{}={}", candidate.name, candidate.version) == name
                };
                for value in client.get_json::<Vec<Value>>("/api/stacks").await? {
                    let stack = parse(&value.to_string())?;
                    if is_requested(&stack) {
                        return if json {
                            output::print(value)
                        } else {
                            output::print(describe(&stack))
                        };
                    }
                }

                Err(Error::Failed(format!(
                    "there is no stack {name:?}: `hearsay stack ls` lists the stacks"
                )))
            }

            Self::Add { folder } => {
                let body = json!({ "artifact": upload_stack(client, &folder).await? }).to_string();
                let text = client.send("POST", "/api/stacks", &body).await?;

                let Stack { name, version, warnings, .. } = parse(&text)?;
                for warning in &warnings {
                    output::warn(format_args!("warning: {}", escape(warning)));
                }
                if json {
                    output::print(text)
                } else {
                    output::print(format_args!("stack {name} {version}"))
                }
            }

            Self::Export { name, folder } => {
                let folder = folder.unwrap_or_else(|| name.split('=').next().unwrap_or_default().into());
                export(client, &name, &folder).await?;
                if json {
                    output::print(json!({ "folder": folder }))
                } else {
                    output::print(folder.display())
                }
            }
        }
    }
}

/// Downloads a stack and unpacks it into `folder`, which must be missing or empty.
async fn export(client: &Client, name: &str, folder: &Path) -> Result<(), Error> {
    let shown = folder.display();
    let is_occupied = match std::fs::read_dir(folder) {
        Ok(mut entries) => entries.next().is_some(),
        Err(_) => folder.exists(),
    };
    if is_occupied {
        return Err(Error::Usage(format!(
            "{shown} exists and is no empty folder: name another one"
        )));
    }

    let bytes = client
        .get_bytes(&format!("/api/stacks/{}/archive", encode(name)))
        .await?;
    let mut archive = tar::Archive::new(bytes.as_slice());
    archive.set_preserve_mtime(false);
    archive
        .unpack(folder)
        .map_err(|error| Error::Failed(format!("cannot write {shown}: {error}")))
}

/// Uploads a stack's folder or archive to the server, and returns the digest of the stored archive.
async fn upload_stack(client: &Client, path: &Path) -> Result<hearsay_control::model::digest::Digest, Error> {
    if !path.is_dir() {
        return artifact::upload(client, path).await;
    }

    // Check before packing, because a folder that was named by mistake may be huge and must not reach the server.
    let mut entries = std::fs::read_dir(path).map_err(Error::failed)?.flatten();
    if !entries.any(|entry| entry.file_name().eq_ignore_ascii_case("stack.toml")) {
        return Err(Error::Usage(format!(
            "{} has no stack.toml: name the folder that has it",
            path.display()
        )));
    }

    let path = path.to_owned();
    // This command has no flags for packing a folder, so error messages must not suggest any.
    let folder_options = None;
    let archive = UploadSource::prepare(move || folder::pack(&path, folder_options)).await?;
    artifact::send(client, &archive).await
}

/// Returns the stack's notable properties, separated by commas.
fn notes(stack: &Stack) -> String {
    let needs = format!("needs {}", stack.needs.join(" and "));
    let notes = [
        (stack.builtin, "built in"),
        (stack.untested, "untested"),
        (stack.package, "needs --package"),
        (!stack.needs.is_empty(), &needs),
        (!stack.latest, "superseded"),
    ];
    notes
        .iter()
        .filter(|(applies, _)| *applies)
        .map(|(_, note)| *note)
        .collect::<Vec<_>>()
        .join(", ")
}

fn stack_table(stacks: &[Stack]) -> String {
    let row = |stack: &Stack| {
        let roles: Vec<&str> = stack.role.iter().map(|role| role.name.as_str()).collect();
        [
            stack.name.clone(),
            stack.version.clone(),
            roles.join(", "),
            notes(stack),
        ]
    };
    let head = ["STACK", "VERSION", "ROLES", "NOTES"].map(String::from);
    output::table(&std::iter::once(head).chain(stacks.iter().map(row)).collect::<Vec<_>>())
}

/// Returns the text of `stack show`: a heading, a table of roles and a table of settings.
fn describe(stack: &Stack) -> String {
    let role = |StackRole {
                    name, min, max, grow, shrink, optional, successor, ..
                }: &StackRole| {
        let is_rescuer = stack.role.iter().any(|other| other.rescue_by.as_ref() == Some(name));
        let hosts = match max {
            Some(max) if max == min => max.to_string(),
            Some(max) => format!("{min} to {max}"),
            None => format!("{min} or more"),
        };
        let abilities = [
            (&(*optional && !is_rescuer), ", only by --role"),
            (&(*optional && is_rescuer), ", unless --without names it"),
            (grow, ", can grow"),
            (shrink, ", can shrink"),
        ]
        .map(|(can, text)| if *can { text } else { "" });
        let successor = successor
            .as_ref()
            .map_or_default(|role| format!(", a {role} can be promoted"));
        [name.clone(), format!("{hosts}{}{successor}", abilities.concat())]
    };
    let roles: Vec<_> = [["ROLE", "HOSTS"].map(String::from)]
        .into_iter()
        .chain(stack.role.iter().map(role))
        .collect();

    let settings = stack
        .settings
        .iter()
        .map(|(name, value)| [name.clone(), escape(&value.to_string())]);
    let conf = stack
        .conf
        .as_ref()
        .map(|_| ["conf.NAME", "passed to the software as it is"].map(String::from));
    let settings: Vec<_> = [["SETTING", "DEFAULT"].map(String::from)]
        .into_iter()
        .chain(settings)
        .chain(conf)
        .collect();

    let head = [
        format!("{} {}", stack.name, stack.version),
        escape(&stack.description),
        notes(stack),
    ];
    let head: Vec<String> = head.into_iter().filter(|line| !line.is_empty()).collect();
    format!(
        "{}\n\n{}\n\n{}",
        head.join("\n"),
        output::table(&roles),
        output::table(&settings)
    )
}

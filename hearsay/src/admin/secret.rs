//! `hearsay secret`: sets, lists and removes named secrets, which are values at the control server to which jobs and
//! services refer by name. It also parses the flag `--secret` of other commands, which is such a reference.

use std::io::{self, IsTerminal as _};
use std::path::Path;

use clap::Subcommand;
use hearsay_control::model::account::ALL;
use hearsay_control::model::secret::{self, SecretReferences, VALUE_BYTES_MAX};
use hearsay_control::model::text;
use hearsay_control::model::time::Time;
use serde::Deserialize;
use serde_json::json;

use super::{input, login};
use crate::client::{Client, encode, parse};
use crate::error::Error;
use crate::output;

pub(super) const EXAMPLES: &str = "Examples:
  hearsay secret set db-password --cluster web <password.txt
  hearsay exec --on h1 --secret PGPASSWORD=db-password -- psql -h db -c 'SELECT 1'";

/// The most bytes that are read from standard input. A value's file may be longer than the value: twice as long in
/// UTF-16, and twice again with CRLF.
const INPUT_BYTES_MAX: usize = 4 * VALUE_BYTES_MAX;

/// The length at which a terminal of Linux silently cuts off a line, in bytes.
const TERMINAL_LINE_BYTES_MAX: usize = 4095;

#[derive(Debug, Subcommand)]
pub(crate) enum SecretCommand {
    /// Add a secret or change its value, which is read from standard input. Tasks that start later get the new value.
    ///
    /// A value may have 64 KiB, in UTF-8 or in UTF-16 with a byte order mark, and no NUL. A terminal takes one line of
    /// less than 4,095 bytes. It needs the role admin in the old and the new clusters. All clusters share one set of
    /// names.
    Set {
        /// Name of the secret: up to 64 letters, digits, `-`, `_` and `.`.
        name: String,
        /// Cluster whose hosts may get it, or '*' for all. May be repeated, and replaces the former list. Default: as
        /// before. A new secret needs it if there are several clusters.
        #[arg(long)]
        cluster: Vec<String>,
        /// Keep the line ends as they are. Otherwise the last ones are removed, and CRLF becomes LF.
        #[arg(long)]
        keep_line_ends: bool,
        /// This catches a value on the command line, which clap's own error would repeat.
        #[arg(hide = true)]
        misplaced: Vec<String>,
    },
    /// List the secrets that you may use, without their values.
    Ls,
    /// Remove a secret. Tasks that need it then fail without running.
    ///
    /// Commands and members of services that are running keep the value. A service that uses it then accepts only
    /// `stop`, `rm`, and a `set` that drops the variable. The waiting items of a batch are cancelled.
    Rm {
        /// Name of the secret: up to 64 letters, digits, `-`, `_` and `.`.
        name: String,
    },
}

/// A secret as the server's API lists it.
#[derive(Debug, Deserialize)]
struct ListedSecret {
    name: String,
    clusters: Vec<String>,
    updated_at: Time,
    updated_by: String,
    readable: bool,
}

impl SecretCommand {
    pub(crate) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        let path = |name: &str| format!("/api/secrets/{}", encode(name));
        match self {
            Self::Set { name, cluster, keep_line_ends, misplaced } => {
                if !misplaced.is_empty() || name.contains('=') {
                    let problem = "`secret set` takes only a name, because every user can see a command line";
                    return Err(Error::Usage(format!("{problem}: give the value on standard input")));
                }
                text::check_name("the secret", &name).map_err(Error::usage)?;

                let value = read_value(&name, keep_line_ends)?;
                let clusters = Some(cluster).filter(|clusters| !clusters.is_empty());
                let body = json!({ "value": value, "clusters": clusters });
                let text = client.send("PUT", &path(&name), &body.to_string()).await?;
                if json {
                    return output::print_json(&text);
                }

                let clusters = parse::<ListedSecret>(&text)?.describe_clusters();
                output::print(format_args!("set the secret {name} for {clusters}"))
            }

            Self::Ls => print_secrets(&client.get("/api/secrets").await?, json),
            Self::Rm { name } => client.send("DELETE", &path(&name), "").await.map(drop),
        }
    }
}

impl ListedSecret {
    fn describe_clusters(&self) -> String {
        if self.clusters == [ALL] {
            "all clusters".to_owned()
        } else {
            self.clusters.join(", ")
        }
    }
}

/// Parses the values of the flag `--secret`. Each is `VARIABLE=NAME`, or one word that is both.
pub(super) fn parse_references(flags: &[String]) -> Result<SecretReferences, Error> {
    let mut references = SecretReferences::new();
    for flag in flags {
        let (variable, name) = flag.split_once('=').unwrap_or((flag, flag));
        if references.insert(variable.to_owned(), name.to_owned()).is_some() {
            return Err(Error::Usage(format!("--secret has {variable:?} twice: give it once")));
        }
    }
    Ok(references)
}

/// Returns references in the form of the flag `--secret`, or `None` if there are none.
pub(super) fn describe_references(references: &SecretReferences) -> Option<String> {
    let pairs = references.iter().map(|(variable, name)| format!("{variable}={name}"));
    (!references.is_empty()).then(|| pairs.collect::<Vec<_>>().join(" "))
}

/// Reads a value from standard input: one line without echo from a terminal, and otherwise all of it.
fn read_value(name: &str, keep_line_ends: bool) -> Result<String, Error> {
    let value = if io::stdin().is_terminal() {
        let line = login::read_twice(&format!("value of {name}: "), "value")?;
        if line.len() >= TERMINAL_LINE_BYTES_MAX {
            let detail = "the terminal may have cut off this long value: pass it through a pipe, or from a file";
            return Err(Error::Usage(detail.to_owned()));
        }
        line
    } else {
        let source = Path::new("standard input");
        let remedy = format!("a secret may have {VALUE_BYTES_MAX}");
        let bytes = input::read_limited(Ok(io::stdin()), source, INPUT_BYTES_MAX, &remedy)?;
        decode_value(&bytes, keep_line_ends)?
    };

    secret::check_value(&value).map_err(Error::usage)?;
    Ok(value)
}

/// Decodes the content of a file or pipe, without the byte order mark and the line ends that editors and `echo` add.
fn decode_value(bytes: &[u8], keep_line_ends: bool) -> Result<String, Error> {
    let text = hearsay_base::text::decode_keeping_line_ends(bytes).map_err(|error| {
        let reason = error.reason;
        Error::Usage(format!("standard input: {reason}. Encode binary data with base64"))
    })?;

    Ok(if keep_line_ends {
        text
    } else {
        text.trim_end_matches(['\r', '\n']).replace("\r\n", "\n")
    })
}

fn print_secrets(text: &str, json: bool) -> Result<(), Error> {
    if json {
        return output::print_json(text);
    }

    let secrets: Vec<ListedSecret> = parse(text)?;
    for name in secrets.iter().filter(|row| !row.readable).map(|row| &row.name) {
        output::warn(format_args!(
            "warning: the server cannot decrypt {name}: restore the key that its log names, or set the secret again"
        ));
    }

    let row = |secret: ListedSecret| {
        let clusters = secret.describe_clusters();
        [secret.name, clusters, secret.updated_at.to_string(), secret.updated_by]
    };
    let head = ["SECRET", "FOR", "SET", "BY"].map(str::to_owned);
    let rows: Vec<_> = std::iter::once(head).chain(secrets.into_iter().map(row)).collect();
    output::print(output::table(&rows))
}

//! `hearsay artifact`, and the functions with which other commands upload files.

pub(super) mod bar;
pub(super) mod folder;
mod send;
pub(super) mod source;

use std::path::{Path, PathBuf};

use clap::Subcommand;
use hearsay_control::model::digest::Digest;
use hearsay_control::model::time::Time;
use indicatif::HumanBytes;
use serde::Deserialize;
use serde_json::json;
use serde_json::value::RawValue;

use crate::client::{Client, parse};
use crate::error::Error;
use crate::output;
pub(super) use send::{TransferOutage, send};
use source::{OpenedInput, UploadSource};

/// The largest number of artifacts that one request lists.
const PAGE_SIZE: usize = 1000;

#[derive(Debug, Subcommand)]
pub(crate) enum ArtifactCommand {
    /// Upload a file, and print its SHA-256. An interrupted upload goes on where it stopped.
    ///
    /// An artifact may have 64 GiB. Only accounts that have uploaded all of it can use it, and admins of all clusters.
    /// An unfinished upload is deleted after a day.
    Add {
        /// The file, or - for standard input.
        file: PathBuf,
    },
    /// List the artifacts that you may use.
    Ls,
    /// Remove artifacts. The server does so by itself after 30 days without use, unless a host has that release.
    ///
    /// An artifact that an open job or a schedule uses cannot be removed. It stays for other accounts that have
    /// uploaded it, unless an admin of all clusters removes it.
    Rm {
        /// Checksums of the artifacts, or of unfinished uploads.
        #[arg(required = true)]
        sha256: Vec<Digest>,
    },
}

/// An artifact as the server's API lists it.
#[derive(Deserialize)]
struct Artifact {
    sha256: Digest,
    size: u64,
    uploaded_at: Time,
    used_at: Option<Time>,
    /// The name and the version of the newest update that includes the artifact.
    release: Option<String>,
}

impl ArtifactCommand {
    pub(crate) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        match self {
            Self::Add { file } => {
                let sha256 = upload(client, &file).await?;
                if json {
                    output::print(json!({ "sha256": sha256 }))
                } else {
                    output::print(sha256)
                }
            }
            Self::Ls => print_artifacts(client, json).await,
            Self::Rm { sha256 } => {
                for sha256 in sha256 {
                    client.send("DELETE", &format!("/api/artifacts/{sha256}"), "").await?;
                }
                Ok(())
            }
        }
    }
}

/// Uploads a file as an artifact of this account, unless the account has it already, and returns its SHA-256. The path
/// `-` means standard input.
pub(super) async fn upload(client: &Client, file: &Path) -> Result<Digest, Error> {
    let opened = OpenedInput::new(file)?;
    let source = UploadSource::prepare(move || UploadSource::from_input(opened)).await?;
    send(client, &source).await
}

pub(super) async fn upload_all(client: &Client, files: &[PathBuf]) -> Result<Vec<Digest>, Error> {
    let mut digests = Vec::new();
    for file in files {
        digests.push(upload(client, file).await?);
    }
    Ok(digests)
}

/// Prints all artifacts that the account may use, the latest upload first.
async fn print_artifacts(client: &Client, json: bool) -> Result<(), Error> {
    let mut artifacts = Vec::new();
    let mut after = String::new();
    loop {
        let page: Vec<Box<RawValue>> = client
            .get_json(&format!("/api/artifacts?limit={PAGE_SIZE}{after}"))
            .await?;
        for text in &page {
            let artifact: Artifact = parse(text.get())?;
            after = format!("&after={}", artifact.sha256);
            artifacts.push((artifact, text.clone()));
        }
        if page.len() < PAGE_SIZE {
            break;
        }
    }

    artifacts.sort_by_key(|(artifact, _)| std::cmp::Reverse(artifact.uploaded_at));
    if json {
        return artifacts.iter().try_for_each(|(_, text)| output::print(text));
    }

    let row = |(Artifact { sha256, size, uploaded_at, used_at, release }, _)| {
        let used_at = used_at.map_or_else(|| "never".to_owned(), |time| time.to_string());
        [
            sha256.to_string(),
            HumanBytes(size).to_string(),
            uploaded_at.to_string(),
            used_at,
            release.unwrap_or_default(),
        ]
    };

    let head = ["SHA-256", "SIZE", "UPLOADED", "USED", "RELEASE"].map(str::to_owned);
    let rows: Vec<_> = std::iter::once(head).chain(artifacts.into_iter().map(row)).collect();
    output::print(output::table(&rows))
}

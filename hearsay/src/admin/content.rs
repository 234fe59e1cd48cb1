//! Brings local files into a job, for `hearsay put` and for the key `from` in job files.
//!
//! A short text is embedded in the job, a form that agents of every version understand. Anything else is uploaded to
//! the server as an artifact, which the hosts then download.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use hearsay_control::model::action::{Action, File, PrivateSource};
use hearsay_control::model::job::NewJob;
use hearsay_control::model::step::Step;
use hearsay_control::model::step::transfer::Put;

use super::artifact::folder::FolderOptions;
use super::artifact::source::{OpenedInput, UploadSource};
use super::artifact::{self, folder};
use super::submit;
use crate::client::Client;
use crate::error::Error;

/// The local files of a job.
#[derive(Default)]
pub(super) struct LocalFiles {
    uploads: Vec<PendingUpload>,
}

/// Content that must still be uploaded for a stage. Until then, the stage's action has an empty text as its content.
struct PendingUpload {
    /// The number of the stage, counted from 1.
    stage: u32,
    path: PathBuf,
    opened: OpenedInput,
    /// True if the copies keep the modes of the local files.
    preserve: bool,
    options: FolderOptions,
}

impl LocalFiles {
    /// Makes the file or folder at `path` the content of `file`, the action of a stage. A short text is embedded
    /// unchanged, and anything else is queued for `upload`.
    pub(super) fn add(
        &mut self,
        stage: u32,
        path: &Path,
        file: &mut File,
        preserve: bool,
        options: FolderOptions,
    ) -> Result<(), Error> {
        let mut opened = OpenedInput::new(path)?;
        let text = if opened.metadata.is_dir() {
            if file.to.len() > 1 {
                file.to.truncate(file.to.trim_end_matches('/').len());
            }
            None
        } else {
            if options != FolderOptions::default() {
                let name = &opened.name;
                return Err(Error::Usage(format!(
                    "{name} is no folder: leave out --delete, --exclude and --outside-links"
                )));
            }

            if file.to.ends_with('/') {
                file.to += name_in_folder(path, &opened)?;
            }
            if preserve {
                // The setuid and setgid bits are dropped, because they would apply to a different owner on the host.
                file.mode = Some(format!("{:o}", opened.metadata.mode() & 0o777));
            }
            if file.mode.is_none() {
                file.source = file.source.or(private_source(&opened));
            }

            // `peek` returns the whole content if it is no longer than this limit, and otherwise `None`.
            let text = opened
                .peek(Action::BYTES_MAX)?
                .and_then(|bytes| str::from_utf8(bytes).ok());
            text.filter(|text| !text.contains('\0')).map(str::to_owned)
        };

        // The command that should have filled a pipe has probably failed.
        if text.as_deref() == Some("") && !opened.metadata.is_file() && path != "/dev/null" {
            return Err(Error::Failed(format!(
                "{} gave no content: check the command before the pipe. To empty {}, put /dev/null",
                opened.name, file.to
            )));
        }

        if text.is_none() {
            self.uploads.push(PendingUpload {
                stage,
                path: path.to_owned(),
                opened,
                preserve,
                options,
            });
        }
        file.content = Some(text.unwrap_or_default());
        Ok(())
    }

    /// Returns whether any file cannot be embedded in the job.
    pub(super) fn needs_upload(&self) -> bool {
        !self.uploads.is_empty()
    }

    /// Returns the first file that cannot be embedded in the job and needs an upload, if there is one.
    #[cfg(feature = "kafka")]
    pub(super) fn first_upload(&self) -> Option<&Path> {
        self.uploads.first().map(|upload| upload.path.as_path())
    }

    /// Uploads the queued files and folders, and replaces the action of each one's stage by a step that installs the
    /// artifact.
    pub(super) async fn upload(&mut self, client: &Client, spec: &mut NewJob) -> Result<(), Error> {
        if !self.uploads.is_empty() {
            // The job is checked first, so that a mistake in it does not cost the time of an upload.
            submit::check_job(client, spec).await?;
        }

        for PendingUpload { stage, path, opened, preserve, options } in self.uploads.drain(..) {
            let stage = &mut spec.stage[stage as usize - 1];
            let is_folder = opened.metadata.is_dir();
            let Action::File(file) = &stage.action else {
                continue;
            };

            let pack_options = options.clone();
            let source = UploadSource::prepare(move || {
                if is_folder {
                    folder::pack(&path, Some(&pack_options))
                } else {
                    UploadSource::from_input(opened)
                }
            });
            let artifact = artifact::send(client, &source.await?).await?;

            let mut put = Put::new(File { content: None, ..file.clone() }, artifact);
            put.owner = stage.options.owner.take();
            put.parents = std::mem::take(&mut stage.options.parents);
            put.outside_links = options.outside_links;
            put.delete = options.delete;
            put.exclude = options.exclude;
            put.folder = is_folder;
            put.preserve = is_folder && preserve;
            stage.action = Action::Step(Step::Put(Box::new(put)));
        }
        Ok(())
    }
}

/// Returns who may read a local file or pipe, or `None` if every user may.
fn private_source(opened: &OpenedInput) -> Option<PrivateSource> {
    if opened.metadata.is_file() || opened.name == "/dev/null" {
        PrivateSource::of_file(opened.metadata.mode())
    } else {
        Some(PrivateSource::Pipe)
    }
}

/// Returns the name that a local file gets when its destination on the hosts is a folder. Fails for a pipe or standard
/// input, which have no such name.
fn name_in_folder<'a>(path: &'a Path, opened: &OpenedInput) -> Result<&'a str, Error> {
    let is_named = opened.metadata.is_file() && path != "-" && path != "/dev/stdin" && !path.starts_with("/dev/fd");
    let name = path.file_name().and_then(|name| name.to_str()).filter(|_| is_named);
    name.ok_or_else(|| {
        Error::Usage(format!(
            "{} has no name for the hosts: write the whole path there",
            opened.name
        ))
    })
}

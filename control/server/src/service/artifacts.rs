//! Decides who may use or upload an artifact.

use std::sync::Arc;

use hearsay_control::model::account::{ALL, Role};
use hearsay_control::model::digest::Digest;
use hearsay_control::model::job::NewJob;
use hearsay_control::model::step::Step;
use hearsay_web::Problem;

use super::App;
use super::access::Account;
use crate::files::parts::PathClaim;
use crate::files::sink::STALL_TIMEOUT;

impl App {
    /// Returns the size of an artifact, or `None` if the account cannot use it. The file is checked as well as the row,
    /// because a database may have been restored without the files.
    pub(crate) async fn usable_artifact_size(
        self: &Arc<Self>,
        account: &Account,
        sha256: &Digest,
    ) -> Result<Option<u64>, Problem> {
        let name = sha256.clone();
        let uploader = uploader_filter(account).filter(|_| !account.schedule_artifacts.contains(sha256));
        let path = self.artifacts.path(sha256);
        let row = self
            .read(move |store| store.artifact(&name, uploader.as_deref()))
            .await?;
        let length = tokio::fs::metadata(path).await.ok().map(|file| file.len());
        Ok(row.map(|row| row.size).filter(|&size| length == Some(size)))
    }

    /// Fails if an artifact is unknown, or the account may not use it. `field` is the request's field that names the
    /// artifact.
    pub(crate) async fn check_artifact(
        self: &Arc<Self>,
        account: &Account,
        sha256: &Digest,
        field: &str,
    ) -> Result<(), Problem> {
        let size = self.usable_artifact_size(account, sha256).await?;
        size.map(drop)
            .ok_or_else(|| Problem::new(400, "not valid", unknown_artifact_detail(account, sha256)).at(field))
    }

    /// Checks that the account may use every artifact in the stages of a new job.
    pub(super) async fn check_artifacts(self: &Arc<Self>, account: &Account, job: &NewJob) -> Result<(), Problem> {
        for (i, stage) in job.stage.iter().enumerate() {
            // Only a step can use artifacts.
            let Some(step) = stage.action.step() else {
                continue;
            };
            let field = if matches!(step, Step::Put(_)) {
                "file.artifact"
            } else {
                "exec.command"
            };
            for sha256 in step.artifacts() {
                self.check_artifact(account, sha256, &format!("stage[{i}].{field}"))
                    .await?;
            }
        }
        Ok(())
    }

    /// Takes the exclusive right to write the account's upload of a file. Fails while another request holds it.
    pub(crate) fn claim_upload(&self, account: &Account, sha256: &Digest) -> Result<PathClaim, Problem> {
        let parts = &self.artifacts.parts;
        parts.claim(parts.path(sha256, &account.name)).ok_or_else(|| {
            let detail = format!(
                "another upload of this file is running. A silent one ends after {} s",
                STALL_TIMEOUT.as_secs()
            );
            Problem::new(409, "conflict", detail)
        })
    }
}

/// Returns the name of the uploader whose artifacts an account may use, which is its own name. Returns `None` for an
/// admin of all clusters, who may use all artifacts.
pub(crate) fn uploader_filter(account: &Account) -> Option<String> {
    account
        .require_role(Role::Admin, ALL)
        .is_err()
        .then(|| account.name.clone())
}

fn unknown_artifact_detail(account: &Account, sha256: &Digest) -> String {
    format!(
        "{} has no artifact {sha256}: upload the file with `hearsay artifact add`",
        account.name
    )
}

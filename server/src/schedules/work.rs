//! The work that a schedule runs: a job, a patch or a sync. Each run submits it through the same code as an ordinary
//! API request.

use std::collections::BTreeSet;
use std::sync::Arc;

use control::engine::Answer;
use control::model::digest::Digest;
use control::model::job::JobId;
use control::model::patch::NewPatch;
use control::model::select::Select;
use control::model::spec::{JobSpec, Parallel};
use control::model::update::NewUpdate;
use gossip_node::http::Problem;
use serde::{Deserialize, Serialize};

use crate::api::App;
use crate::api::access::Account;
use crate::api::components::choose;
use crate::api::sync;
use crate::store::Store;
use crate::store::readers::Lane;

/// The body of the request that each run submits. Its JSON is a stored format.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Work {
    Job(JobSpec),
    Patch(Box<NewPatch>),
    Sync(Sync),
}

/// The variant of a `Work`, without its content.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Kind {
    Job,
    Patch,
    Sync,
}

/// The options of `hearsay update sync`, which installs a component's latest release on new and lagging hosts.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Sync {
    component: String,
    on: Select,
    canary: Option<u32>,
    parallel: Option<Parallel>,
    #[serde(default)]
    skip_absent: bool,
}

impl Work {
    pub(crate) fn kind(&self) -> Kind {
        match self {
            Self::Job(_) => Kind::Job,
            Self::Patch(_) => Kind::Patch,
            Self::Sync(_) => Kind::Sync,
        }
    }

    /// Returns the artifacts that each run needs.
    pub(crate) fn artifacts(&self) -> BTreeSet<Digest> {
        match self {
            Self::Job(spec) => {
                let steps = Vec::from_iter(
                    spec.job
                        .stage
                        .iter()
                        .filter_map(|stage| stage.action.view().into_step()),
                );
                steps.iter().flat_map(|step| step.artifacts()).cloned().collect()
            }
            Self::Patch(patch) => NewUpdate::from((**patch).clone())
                .release
                .previous_files()
                .cloned()
                .collect(),
            Self::Sync(_) => BTreeSet::new(),
        }
    }

    /// Returns the clusters of the hosts that this work would select if `account` submitted it now.
    pub(crate) async fn clusters(&self, app: &Arc<App>, account: &Account) -> Result<BTreeSet<String>, Problem> {
        let mut choices = match self {
            Self::Job(spec) => spec.job.stage.iter().map(|stage| stage.on.clone()).collect(),
            Self::Patch(patch) => vec![NewUpdate::from((**patch).clone()).on],
            Self::Sync(sync) => vec![sync.on.clone()],
        };
        app.narrow(account, choices.iter_mut().collect()).await?;

        let hosts = app.read_in(Lane::List, Store::hosts).await?;
        let mut chosen = BTreeSet::new();
        for on in &choices {
            let invalid = |problem: Problem| Problem::new(400, "not valid", problem.detail).at("on");
            chosen.extend(choose(account, &hosts, Some(on)).map_err(invalid)?);
        }

        Ok(hosts
            .into_iter()
            .filter(|host| chosen.contains(&host.name))
            .map(|host| host.cluster)
            .collect())
    }

    /// Submits the work as a request of `account`, and returns its job, if one was started. Without an idempotency key,
    /// this is a dry run.
    pub(crate) async fn submit(
        self,
        app: &Arc<App>,
        account: Account,
        key: Option<&str>,
    ) -> Result<Option<JobId>, Problem> {
        let dry_run = key.is_none();
        match self {
            Self::Job(spec) => {
                let (answer, _) = app.submit_job(account, spec, key, dry_run).await?;
                Ok(if let Answer::Job(id) = answer { Some(id) } else { None })
            }
            Self::Patch(patch) => Ok(app.start_update(account, (*patch).into(), key, dry_run).await?.id()),
            Self::Sync(Sync { component, on, canary, parallel, skip_absent }) => {
                let request = sync::Request { on, canary, parallel, skip_absent };
                Ok(app
                    .sync(account, component, request, key, dry_run)
                    .await?
                    .update
                    .and_then(|it| it.id()))
            }
        }
    }
}

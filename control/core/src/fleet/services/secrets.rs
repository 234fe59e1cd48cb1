//! Gives the job of a service the references to its named secrets.
//!
//! Only the step that prepares a host gets the values. The host keeps a copy, with which the later steps and a rollback
//! work even if a secret changes meanwhile.

use crate::engine::StageHosts;
use crate::model::step::Step;
use crate::model::step::service::Verb;
use crate::services::{Deployment, SECRET_VARIABLE_PREFIX};

/// Gives each stage that prepares one of the `deployments` the references to the secrets of that one.
pub(super) fn add_secrets(stages: &mut [StageHosts], deployments: &[&Deployment]) {
    for (stage, _) in stages {
        if let Some(Step::Service(step)) = stage.action.step()
            && step.verb == Verb::Prepare
            && let Some(deployment) = deployments.iter().find(|deployment| deployment.config == step.config)
        {
            let references = deployment.version.recipe.secrets.iter();
            stage.options.secrets = references
                .map(|(variable, name)| (format!("{SECRET_VARIABLE_PREFIX}{variable}"), name.clone()))
                .collect();
        }
    }
}

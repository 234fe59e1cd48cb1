//! Finds and opens stacks, whether built in or added by an admin.

use std::fs::File;
use std::io::BufReader;
use std::sync::Arc;

use hearsay_control::model::digest::Digest;
use hearsay_control::services::stack::{Manifest, Stack};
use hearsay_web::Problem;
use serde::Serialize;

use super::App;
use crate::files::{disk_problem, run_blocking};
use crate::stacks::builtin;
use crate::stacks::folder::StackFolder;
use crate::stacks::render::Templates;
use crate::store::Store;

/// One version of a stack.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Stack"))]
pub(crate) struct StackView {
    #[serde(flatten)]
    pub(crate) manifest: Manifest,
    pub(crate) artifact: Digest,
    pub(crate) builtin: bool,
    /// True if the stack's name without a version refers to this version.
    pub(crate) latest: bool,
    /// Likely mistakes of the stack's author, such as scripts that are ignored. They are set only in the response to
    /// adding a stack.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) warnings: Vec<String>,
}

impl App {
    /// Returns all stacks, sorted by name. The versions of a stack are in the order in which they were added. An added
    /// stack hides a built-in stack with the same name and version.
    pub(crate) async fn stack_views(self: &Arc<Self>) -> Result<Vec<StackView>, Problem> {
        let added = self.read(Store::stacks).await?;
        let is_taken = |manifest: &Manifest| added.iter().any(|stack| is_same_version(&stack.manifest, manifest));
        let builtin = builtin::all().iter().filter(|(stack, _)| !is_taken(&stack.manifest));
        let all = builtin
            .map(|(stack, _)| (stack, true))
            .chain(added.iter().map(|stack| (stack, false)));

        let view = |(stack, builtin): (&Stack, bool)| StackView {
            manifest: stack.manifest.clone(),
            artifact: stack.artifact.clone(),
            builtin,
            latest: false,
            warnings: Vec::new(),
        };
        let mut views: Vec<StackView> = all.map(view).collect();

        views.sort_by(|a, b| a.manifest.name.cmp(&b.manifest.name));
        for versions in views.chunk_by_mut(|a, b| a.manifest.name == b.manifest.name) {
            if let Some(last) = versions.last_mut() {
                last.latest = true;
            }
        }

        Ok(views)
    }

    /// Returns the stack that `text` names as `NAME` or `NAME=VERSION`. An unknown stack is a 400 error.
    pub(crate) async fn require_stack(self: &Arc<Self>, text: &str) -> Result<Stack, Problem> {
        self.find_stack(text)
            .await?
            .ok_or_else(|| Problem::new(400, "not valid", no_stack_detail(text)).at("stack"))
    }

    pub(crate) async fn find_stack(self: &Arc<Self>, text: &str) -> Result<Option<Stack>, Problem> {
        let (name, version) = text
            .split_once('=')
            .map_or((text, None), |(name, version)| (name, Some(version)));
        let fits = |view: &StackView| {
            view.manifest.name == name && version.map_or(view.latest, |wanted| view.manifest.version == wanted)
        };

        let found = self.stack_views().await?.into_iter().find(fits);
        Ok(found.map(|view| Stack::new(view.manifest, view.artifact)))
    }

    /// Reads a stack's artifact and compiles its templates. If the stack is invalid, the error points to the request's
    /// `field`.
    pub(crate) async fn open_stack(&self, artifact: &Digest, field: &str) -> Result<(StackFolder, Templates), Problem> {
        let path = self.artifacts.path(artifact);
        let builtin = builtin::archive(artifact);
        let read = move || {
            let folder = match builtin {
                Some(archive) => StackFolder::read(archive),
                None => StackFolder::read(BufReader::new(File::open(path)?)),
            };
            Ok(folder.and_then(|folder| Templates::new(&folder).map(|templates| (folder, templates))))
        };

        let opened = run_blocking(read).await.map_err(|error| disk_problem(&error))?;
        opened.map_err(|detail| Problem::new(400, "not valid", format_args!("{detail:#}")).at(field))
    }
}

pub(crate) fn is_same_version(a: &Manifest, b: &Manifest) -> bool {
    a.name == b.name && a.version == b.version
}

/// Returns the error text for an unknown stack.
pub(crate) fn no_stack_detail(name: &str) -> String {
    format!("there is no stack {name:?}: `hearsay stack ls` lists the stacks")
}

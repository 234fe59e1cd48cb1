//! Finds the differences between this host and a manifest. It changes nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context, Result, bail};
use hearsay_control::configuration::{FoundFile, compare_file, compare_package, compare_unit};
use hearsay_control::model::configuration::{Delivery, Difference, Manifest, WantedPackage};
use hearsay_control::model::report::CHANGES_MAX;
use sha2::{Digest as _, Sha256};

use super::{Applied, store, units};
use crate::account::Owner;
use crate::file::managed;
use crate::steps::component::ComponentFolder;
use crate::steps::kind::StepContext;
use crate::steps::{cannot, packages};

/// The most bytes of diffs that one step prints, so that its log keeps all its lines.
const DIFFS_BYTES_MAX: usize = 1 << 20;

/// The length of the key of a change, in bytes.
const KEY_BYTES: usize = 6;

/// The beginning of the `thing` of a file.
pub(super) const FILE_PREFIX: &str = "file ";

#[derive(Default)]
pub(super) struct Survey {
    /// All differences: those of packages, then of files, then of units.
    pub(super) differences: Vec<Difference>,
    /// The packages that differ.
    pub(super) packages: BTreeMap<String, WantedPackage>,
    /// The paths of the files that differ.
    pub(super) files: Vec<String>,
    /// The paths at which there is something that no update may replace.
    special_files: Vec<String>,
    pub(super) has_differing_units: bool,
    /// The units that have to be enabled or disabled.
    switched_units: Vec<String>,
    /// The units that the manifest names, and that run.
    pub(super) running_units: BTreeSet<String>,
}

impl Survey {
    /// Returns a short key for each difference. Two hosts share one if the same declaration makes the same change.
    pub(super) fn change_keys(&self, delivery: &Delivery) -> Vec<String> {
        let describe = |difference: &Difference| {
            let path = difference.thing.strip_prefix(FILE_PREFIX).unwrap_or_default();
            let file = delivery
                .manifest
                .files
                .get(path)
                .map(|file| (&file.check, &file.readers));
            format!("{difference} {:?} {file:?}", delivery.origins.get(path))
        };

        let mut changes = Vec::from_iter(self.differences.iter().map(describe));
        // A report has room for a limited number, so the last key stands for all further ones.
        if changes.len() > CHANGES_MAX {
            let rest = changes.split_off(CHANGES_MAX - 1).concat();
            changes.push(rest);
        }
        changes
            .iter()
            .map(|change| hex::encode(&Sha256::digest(change)[..KEY_BYTES]))
            .collect()
    }

    /// Notes the `change` of a thing. Returns whether there is one.
    fn add(&mut self, thing: impl FnOnce() -> String, change: Option<String>) -> bool {
        let difference = change.map(|change| Difference { thing: thing(), change, diff: None });
        difference.map(|found| self.differences.push(found)).is_some()
    }
}

pub(super) fn of_manifest(context: &mut StepContext, manifest: &Manifest) -> Result<Survey> {
    let mut survey = Survey::default();

    let installed = packages::declared_versions(context, &manifest.packages)?;
    for (name, wanted) in &manifest.packages {
        let change = compare_package(wanted, installed.get(name).map(String::as_str));
        if survey.add(|| format!("package {name}"), change) {
            survey.packages.insert(name.clone(), wanted.clone());
        }
    }

    for (path, wanted) in &manifest.files {
        let found = managed::find(Path::new(path), wanted.owner.as_deref());
        let found = found.with_context(cannot("read", Path::new(path)))?;
        if survey.add(|| format!("{FILE_PREFIX}{path}"), compare_file(wanted, &found)) {
            survey.files.push(path.clone());
        }
        if found == FoundFile::Special {
            survey.special_files.push(path.clone());
        }
    }

    for (name, found) in units::find(&mut context.shell, &manifest.named_units())? {
        let change = manifest
            .units
            .get(&name)
            .and_then(|wanted| compare_unit(*wanted, found));
        survey.has_differing_units |= survey.add(|| format!("unit {name}"), change);
        let wants_enabled = manifest.units.get(&name).and_then(|wanted| wanted.enabled);
        if wants_enabled
            .zip(found.is_enabled)
            .is_some_and(|(wanted, found)| wanted != found)
        {
            survey.switched_units.push(name.clone());
        }
        if found.is_running {
            survey.running_units.insert(name);
        }
    }
    Ok(survey)
}

/// Like [`of_manifest`], but adds the diffs that may be shown, and fails if the manifest cannot be applied.
pub(super) fn of_delivery(context: &mut StepContext, delivery: &Delivery) -> Result<Survey> {
    let manifest = &delivery.manifest;
    refuse_conflicts(&context.component, manifest)?;

    let mut survey = of_manifest(context, manifest)?;
    if let Some(path) = survey.special_files.first() {
        bail!("{path} is a folder or a device here, and not a file: name the file itself");
    }
    units::ensure_switchable(&survey.switched_units)?;
    // A package may bring the account, so an unknown one is then an error only during the installation.
    for path in survey.files.iter().filter(|_| survey.packages.is_empty()) {
        let owner = manifest.files[path].owner.as_deref();
        owner
            .map(Owner::resolve)
            .transpose()
            .with_context(|| format!("{FILE_PREFIX}{path}"))?;
    }

    // Nobody should lose the watch over a thing without seeing it.
    let former = Applied::in_force(&context.component).map_or_default(|applied| applied.manifest);
    for thing in former.things().difference(&manifest.things()) {
        survey.add(
            || thing.clone(),
            Some("has left the folder, and stays unmanaged".to_owned()),
        );
    }

    // The old content of a file has the secrets of the manifest before.
    let has_secrets = |path| {
        [manifest, &former]
            .iter()
            .any(|known| known.files.get(path).is_some_and(|file| file.has_secrets))
    };
    let old_secrets = store::secret_values(context.component.data_folder(), &context.component.name());

    let mut bytes_left = DIFFS_BYTES_MAX;
    for (path, difference) in survey
        .files
        .iter()
        .zip(&mut survey.differences[survey.packages.len()..])
    {
        let wanted = &manifest.files[path];
        let content = wanted.content.as_ref().and_then(|digest| delivery.contents.get(digest));
        if let Some(content) = content.filter(|_| !has_secrets(path)) {
            let diff = managed::diff(path, wanted, &content.0, delivery.secrets.iter().chain(&old_secrets));
            difference.diff = diff.filter(|diff| diff.len() <= bytes_left);
            bytes_left -= difference.diff.as_ref().map_or(0, String::len);
        }
    }
    Ok(survey)
}

/// Fails if another configuration on this host wants another state of one of the manifest's things.
fn refuse_conflicts(component: &ComponentFolder, manifest: &Manifest) -> Result<()> {
    let data = component.data_folder();
    let components = ComponentFolder::all(data).with_context(cannot("read", data))?;

    for other in components.iter().filter(|other| other.name() != component.name()) {
        if let Some(thing) = Applied::in_force(other).and_then(|applied| manifest.conflict_with(&applied.manifest)) {
            let name = other.name();
            bail!(
                "the configuration {name} manages the {thing} differently: remove it from one of the two. If this \
                 folder is that configuration, give --name {name}"
            );
        }
    }
    Ok(())
}

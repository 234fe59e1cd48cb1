//! Finds the result of a run in a folder that other experiments may share, so that `latest` may be theirs.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use gossip_plan::file::read_text;
use gossip_plan::{Backend, Plan};
use gossip_records::folder::{PLAN, RECORDS};
use gossip_records::manifest::Manifest;
use gossip_records::read::manifest_of;

/// A folder of results, with what it held before the run.
pub(crate) struct Results {
    folder: PathBuf,
    earlier: BTreeSet<PathBuf>,
    /// The text of the run's plan, whose file the user may edit during the run.
    plan_text: Option<String>,
    /// The seed tells runs of one plan apart that go on at the same time.
    seed: Option<u64>,
}

impl Results {
    /// `seed` is the one that replaces the plan's, if any.
    pub(crate) fn before_run(folder: &Path, plan: &Path, seed: Option<u64>) -> Self {
        let plan_text = read_text(plan).ok();
        let seed = seed.or_else(|| Some(Plan::unchecked(plan_text.as_ref()?).ok()?.seed));
        Self {
            folder: folder.to_owned(),
            earlier: subfolders(folder),
            plan_text,
            seed,
        }
    }

    /// Returns the result that has appeared since, and is of the run's plan, seed and kind of backend.
    pub(crate) fn find_new(&self, is_simulated: bool) -> Option<(PathBuf, Manifest)> {
        let has_plan = |folder: &Path| read_text(&folder.join(PLAN)).ok() == self.plan_text;

        let new = subfolders(&self.folder)
            .into_iter()
            .filter(|folder| !self.earlier.contains(folder));
        new.filter_map(|folder| Some((manifest_of(&folder.join(RECORDS)).ok()?, folder)))
            .filter(|(manifest, _)| (manifest.backend == Backend::Sim) == is_simulated)
            .filter(|(manifest, _)| self.seed.is_none_or(|seed| seed == manifest.plan.seed))
            .map(|(manifest, folder)| (folder, manifest))
            .find(|(folder, _)| has_plan(folder))
    }
}

fn subfolders(folder: &Path) -> BTreeSet<PathBuf> {
    let entries = folder.read_dir().into_iter().flatten().flatten();
    entries
        .map(|entry| entry.path())
        .filter(|path| !path.is_symlink())
        .collect()
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::time::SystemTime;

    use gossip_records::circumstances::{Build, describe};
    use gossip_records::write::Writer;

    use super::*;

    const OWN: &str = "name = 'own'\ncluster.sizes = [2]\nevents.count = 1\n";
    const OTHER: &str = "name = 'other'\ncluster.sizes = [2]\nevents.count = 1\n";

    #[test]
    fn the_own_result_is_found_among_those_of_other_experiments() {
        let out = tempfile::tempdir().unwrap();
        let leave = |name: &str, backend, text| {
            let folder = gossip_records::folder::create(out.path(), name, text).unwrap();
            let plan = Plan::parse("plan.toml", text).unwrap();
            let manifest = describe(
                name.to_owned(),
                &plan,
                backend,
                Build::default(),
                SystemTime::UNIX_EPOCH,
            );
            Writer::create(&folder.join(RECORDS), &manifest).unwrap();
        };
        let plan = out.path().join("own.toml");
        fs::write(&plan, format!("\u{feff}{OWN}")).unwrap();

        leave("0-earlier", Backend::Local, OWN);
        let results = Results::before_run(out.path(), &plan, None);
        let with_other_seed = Results::before_run(out.path(), &plan, Some(99));
        fs::write(&plan, OTHER).unwrap();
        leave("1-other", Backend::Local, OTHER);
        leave("2-simulated", Backend::Sim, OWN);
        assert!(results.find_new(false).is_none());

        leave("3-own", Backend::Local, OWN);
        leave("4-other", Backend::Local, OTHER);
        assert_eq!(results.find_new(false).unwrap().0, out.path().join("3-own"));
        assert!(with_other_seed.find_new(false).is_none());
    }
}

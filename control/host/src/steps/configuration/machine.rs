//! Does the IO with which an update of a configuration changes this host, and with which it is undone.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context, Result};
use hearsay_control::configuration::{FoundFile, Journal, Machine, UnitState, UnitVerb};
use hearsay_control::installer::Record;
use hearsay_control::model::configuration::{Content, Manifest, WantedFile};
use hearsay_control::model::digest::Digest;

use super::store::Store;
use super::{Applied, shell_command, units, with_packages};
use crate::file::managed;
use crate::steps::cannot;
use crate::steps::kind::StepContext;

pub(super) struct HostMachine<'a> {
    context: &'a mut StepContext,
    record: &'a Record,
    store: Store,
    contents: BTreeMap<Digest, Content>,
    /// The manifest of this update, and the one before it.
    manifests: [Manifest; 2],
}

impl<'a> HostMachine<'a> {
    pub(super) fn open(context: &'a mut StepContext, record: &'a Record) -> Result<Self> {
        let store = Store::new(&context.component, &record.ticket);
        // This update is unfinished, so the one before it is in force.
        let former = Applied::in_force(&context.component).map_or_default(|applied| applied.manifest);
        Ok(Self {
            contents: store.contents()?,
            manifests: [Applied::of(record)?.manifest, former],
            context,
            record,
            store,
        })
    }

    /// Keeps the content at a path for good, unless it came from the folder or is the `spared` one. Nobody may have
    /// another copy of it.
    fn keep_if_foreign(&mut self, path: &str, spared: Option<&Digest>) -> Result<()> {
        let Some(present) = managed::digest(Path::new(path)).with_context(cannot("read", Path::new(path)))? else {
            return Ok(());
        };
        let files = self.manifests.iter().filter_map(|manifest| manifest.files.get(path));
        if files
            .filter_map(|file| file.content.as_ref())
            .chain(spared)
            .any(|known| *known == present)
        {
            return Ok(());
        }

        let copy = self.store.keep_overwritten(Path::new(path))?;
        let line = format!("what {path} had is kept as {}", copy.display());
        // Taking over a file is expected to replace it, whereas a later edit may be somebody's only fix.
        if spared.is_some() || self.manifests[1].files.contains_key(path) {
            self.context.warn(&line);
        } else {
            self.context.shell.log(&line);
        }
        Ok(())
    }
}

impl Machine for HostMachine<'_> {
    async fn journal(&mut self) -> Result<Option<Journal>> {
        self.store.journal()
    }

    async fn write_journal(&mut self, journal: &Journal) -> Result<()> {
        self.store.write_journal(journal)
    }

    async fn change_packages(&mut self) -> Result<()> {
        with_packages(self.record, |packages| packages.install(self.context, self.record))?;
        // A check or a unit may need the package manager.
        self.context.package_lock = None;
        Ok(())
    }

    async fn restore_packages(&mut self) -> Result<()> {
        with_packages(self.record, |packages| packages.restore(self.context, self.record))?;
        self.context.package_lock = None;
        Ok(())
    }

    async fn find_file(&mut self, path: &str, wanted: &WantedFile) -> Result<FoundFile> {
        let path = Path::new(path);
        managed::find(path, wanted.owner.as_deref()).with_context(cannot("read", path))
    }

    async fn save_files(&mut self, paths: &[String]) -> Result<()> {
        self.store.save(paths)?;
        paths.iter().try_for_each(|path| self.keep_if_foreign(path, None))
    }

    async fn change_file(&mut self, path: &str, wanted: &WantedFile) -> Result<()> {
        let Some(digest) = &wanted.content else {
            self.context.shell.log(&format!("removing {path}"));
            return managed::remove(Path::new(path)).with_context(cannot("remove", Path::new(path)));
        };

        self.context.shell.log(&format!("writing {path}"));
        let content = self.contents.get(digest).context("the new files are not stored")?;
        managed::write(Path::new(path), wanted, &content.0)
    }

    async fn restore_file(&mut self, path: &str) -> Result<()> {
        let old = self.store.old_digest(Path::new(path))?;
        self.keep_if_foreign(path, old.as_ref())?;
        self.store.restore(Path::new(path))
    }

    async fn reread_units(&mut self, paths: &[String]) -> Result<()> {
        units::reread(&mut self.context.shell, paths)
    }

    async fn run_check(&mut self, command: &str) -> Result<()> {
        let name = format!("the check `{command}`");
        self.context.shell.log(&format!("running {name}"));
        self.context.shell.run(&name, &mut shell_command(command)).map(drop)
    }

    async fn find_units(&mut self, names: &BTreeSet<String>) -> Result<BTreeMap<String, UnitState>> {
        units::find(&mut self.context.shell, names)
    }

    async fn control(&mut self, verb: UnitVerb, names: &BTreeSet<String>) -> Result<()> {
        units::control(&mut self.context.shell, verb, names)
    }
}

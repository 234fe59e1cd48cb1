//! Implements updates of the kind `driver`, which replace one kernel module.
//!
//! The new module is first loaded from the agent's data folder. It is copied to `/lib/modules` only after the soak. A
//! machine that crashes before then boots with the old module.
//!
//! The file is an uncompressed `.ko`. Preparing fails if it was built for another kernel and has no symbol versions
//! that fit, if the module is built in, if the loaded module is not the one that `modprobe` finds, or if it is in use
//! and the update names no units. The server must be reachable until the end of the soak, so that a host whose network
//! driver fails restores the old one by itself. No initramfs is rebuilt, and other kernels do not get the module.

use std::fs::{self, File, Permissions};
use std::io::{self, Read as _};
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use hearsay_base::atomic::AtomicFile;
use hearsay_control::installer::{Findings, Phase, Record, Side};
use hearsay_control::model::release::Release;
use hearsay_control::model::step::Ticket;
use serde::{Deserialize, Serialize};
use tokio::runtime::Builder;
use tokio::time::timeout;

use super::cannot;
use super::component::{create_folder, delete, list_names};
use super::kind::{StepContext, UpdateKind, build_findings, changed_error, read_details};
use super::module::{self, ModuleIdentity, canonical_name, modinfo_field};
use super::shell::tool_command;
use super::stale::running_kernel;
use crate::transfer;

/// The timeout for connecting to the control server in a health check.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// The kind of update that replaces a kernel module.
pub(super) struct Driver;

/// The data that `prepare` saves in the update's record for the later steps.
#[derive(Serialize, Deserialize)]
struct DriverDetails {
    /// The release of the kernel that was running, as `uname -r` prints it.
    kernel: String,
    /// The version of the module that was loaded before the update, if one was.
    old: Option<ModuleIdentity>,
    new: ModuleIdentity,
}

/// The name of an update's module, and the paths of its files.
struct ModuleFiles {
    name: String,
    /// The stored file of the new module.
    new: PathBuf,
    /// A copy of the file that was at `target`, if there was one.
    old: PathBuf,
    /// The module's final path, in the folder that depmod prefers to the kernel's own modules.
    target: PathBuf,
    /// A root folder in which modprobe finds the kernel's modules as they will be after the update.
    preview: PathBuf,
}

impl ModuleFiles {
    fn new(context: &StepContext, ticket: &Ticket, release: &Release, kernel: &str) -> Self {
        let name = module_name(release);
        let store = context.component.releases().join(ticket.as_str());
        let target = PathBuf::from(format!("/lib/modules/{kernel}/updates/{name}.ko"));
        Self {
            name,
            new: store.join("new.ko"),
            old: store.join("old.ko"),
            target,
            preview: store.join("root"),
        }
    }

    /// Renames the file at `target` if it is neither the old nor the new module, because somebody else has put it there
    /// since the update was prepared.
    fn set_aside_foreign(&self, log: &mut dyn FnMut(&str)) -> Result<()> {
        let Self { new, old, target, .. } = self;
        if !target.exists() || has_same_content(new, target) || has_same_content(old, target) {
            return Ok(());
        }

        let mut names = (1..u32::MAX).map(|number| target.with_extension(format!("set-aside-{number}")));
        let kept = names.find(|name| !name.exists()).unwrap_or_default();
        fs::rename(target, &kept).with_context(cannot("set aside", target))?;
        log(&format!(
            "warning: another module was at {}, and is kept as {}",
            target.display(),
            kept.display()
        ));
        Ok(())
    }

    fn from_record(context: &StepContext, record: &Record) -> Result<(Self, DriverDetails)> {
        let details: DriverDetails = read_details(record)?;
        Ok((
            Self::new(context, &record.ticket, &record.release, &details.kernel),
            details,
        ))
    }
}

impl UpdateKind for Driver {
    fn prepare(
        &self,
        context: &mut StepContext,
        ticket: &Ticket,
        new: &Release,
        current: Option<&Record>,
    ) -> Result<Findings> {
        let kernel = running_kernel();
        let files = ModuleFiles::new(context, ticket, new, &kernel);
        // This fails if the host cannot replace the module, and returns the identity of the loaded one, if any.
        let old = module::prepare(new, &files.name)?;

        let download = context.download(new.artifact.as_ref().context("the release has no module")?)?;
        create_folder(&context.component.releases().join(ticket.as_str()), 0o700)?;
        fs::rename(&download, &files.new).with_context(cannot("move", &download))?;
        validate_module_file(context, &files, &kernel)?;

        let identity = ModuleIdentity::from_file(&mut context.shell, files.new.as_ref())?;
        // Given a name instead of a path, this examines the file that modprobe would load.
        let on_disk = ModuleIdentity::from_file(&mut context.shell, files.name.as_ref()).ok();
        let is_loaded = |file: &ModuleIdentity| old.as_ref().is_some_and(|old| old.matches(file));
        // The record of the last update counts only if its module is still the loaded one.
        let last_update =
            current.filter(|record| read_details::<DriverDetails>(record).is_ok_and(|saved| is_loaded(&saved.new)));
        let is_identical = !new.force && is_loaded(&identity) && has_same_content(&files.new, &files.target);

        if !is_identical {
            module::ensure_unused(&files.name, &new.services)?;
        }
        let is_restorable = old.is_none() || on_disk.is_some_and(|file| is_loaded(&file));
        if !is_restorable && !new.no_rollback {
            let name = &files.name;
            bail!(
                "the loaded {name} is not the one that modprobe finds, so it could not be restored: reboot, or use \
                 --no-rollback"
            );
        }

        if !is_identical {
            build_preview(context, &files, &kernel)?;
        }
        if files.target.exists() {
            fs::copy(&files.target, &files.old).with_context(cannot("copy", &files.target))?;
        }

        // Most modules that come with the kernel have no version of their own.
        let version = |old: &ModuleIdentity| {
            if old.version.is_empty() {
                kernel.clone()
            } else {
                old.version.clone()
            }
        };
        let previous = last_update
            .map(|record| record.release.version.clone())
            .or_else(|| old.as_ref().map(version));
        Ok(build_findings(
            previous,
            is_identical,
            &DriverDetails { kernel, old, new: identity },
        ))
    }

    fn confirm_unchanged(&self, context: &mut StepContext, record: &Record) -> Result<()> {
        let (files, details) = ModuleFiles::from_record(context, record)?;
        let is_unchanged =
            details.kernel == running_kernel() && details.old == ModuleIdentity::from_loaded(&files.name);
        if is_unchanged {
            Ok(())
        } else {
            Err(changed_error(record))
        }
    }

    fn install(&self, context: &mut StepContext, record: &Record) -> Result<()> {
        let (files, details) = ModuleFiles::from_record(context, record)?;
        // The preview is missing if an agent of release 0.1.2 has prepared the update.
        if !files.preview.exists() {
            build_preview(context, &files, &details.kernel)?;
        }

        module::unload(&mut context.shell, &files.name)?;
        context.shell.log(&format!("loading {}", files.name));
        // Unlike an argument, the variable also reaches the modprobe that an `install` rule of `modprobe.d` runs.
        let options = format!("--dirname \"{}\"", files.preview.display());
        let mut command = tool_command("modprobe", &["--", &files.name]);
        command.env("MODPROBE_OPTIONS", options);
        context.shell.run("modprobe", &mut command).map(drop)
    }

    fn commit(&self, context: &mut StepContext, record: &Record) -> Result<()> {
        let (files, details) = ModuleFiles::from_record(context, record)?;
        files.set_aside_foreign(&mut |line| context.shell.log(line))?;

        let ModuleFiles { name, new, target, .. } = files;
        context.shell.log(&format!("writing {}", target.display()));
        copy_atomically(&new, &target)?;
        context
            .shell
            .run("depmod", &mut tool_command("depmod", &[&details.kernel]))?;

        let found = context
            .shell
            .capture("modinfo", &mut tool_command("modinfo", &["-n", &name]))?;
        if has_same_content(Path::new(found.trim()), &target) {
            return Ok(());
        }
        Err(anyhow!(
            "the next boot would load {}: remove it, or update its package",
            found.trim()
        ))
    }

    fn restore(&self, context: &mut StepContext, record: &Record) -> Result<()> {
        let (files, details) = ModuleFiles::from_record(context, record)?;
        files.set_aside_foreign(&mut |line| context.shell.log(line))?;
        let ModuleFiles { name, old, target, .. } = files;

        if !old.exists() {
            delete(&target)?;
        } else if !has_same_content(&old, &target) {
            copy_atomically(&old, &target)?;
        }

        // An earlier restore may have stopped just before depmod, so the index is checked even if no file has changed
        // now. Without an old file, it is rebuilt only if it does not lead to an existing module.
        let found = context.shell.capture(
            "modinfo",
            &mut tool_command("modinfo", &["-k", &details.kernel, "-n", &name]),
        );
        let is_indexed = !old.exists() && found.is_ok_and(|file| Path::new(file.trim()).exists());
        if !is_indexed && Path::new("/lib/modules").join(&details.kernel).exists() {
            context
                .shell
                .run("depmod", &mut tool_command("depmod", &[&details.kernel]))?;
        }

        // If another kernel is running by now, it has never loaded the new module.
        if details.kernel == running_kernel() {
            module::restore(&mut context.shell, &name, details.old.as_ref())
        } else {
            Ok(())
        }
    }

    fn check_health(&self, context: &mut StepContext, record: &Record, side: Side) -> Result<()> {
        let DriverDetails { old, new, .. } = read_details(record)?;
        let expected = if side == Side::New {
            new
        } else {
            old.unwrap_or_default()
        };
        module::ensure_loaded(&module_name(&record.release), &expected)?;

        // A new network driver may cut the host off from the server, so the host itself must decide to restore the old
        // one.
        if side == Side::New && record.phase == Phase::Installing {
            check_server_reachable(context.component.data_folder()).context("the server is not reachable")?;
        }
        Ok(())
    }
}

/// Returns the name of a release's module, as the kernel spells it.
fn module_name(release: &Release) -> String {
    canonical_name(release.module.as_ref().unwrap_or(&release.name))
}

/// Fails unless a connection to the control server can be opened. `data` is the agent's data folder.
pub(super) fn check_server_reachable(data: &Path) -> Result<()> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let connected = runtime.block_on(async { timeout(CONNECT_TIMEOUT, transfer::connect(data)).await });
    // Do not wait for blocking tasks, because a DNS lookup that hangs must not delay the restore.
    runtime.shutdown_background();
    connected
        .map_err(|_| anyhow!("no answer"))?
        .map(drop)
        .map_err(|status| anyhow!("{}", status.message()))
}

/// Fails unless the new file is a kernel module with the expected name, and fits the running kernel.
fn validate_module_file(
    context: &mut StepContext,
    ModuleFiles { name, new, .. }: &ModuleFiles,
    kernel: &str,
) -> Result<()> {
    let mut magic = [0; 4];
    let read = File::open(new).and_then(|mut file| file.read_exact(&mut magic));
    if read.is_err() || magic != *b"\x7fELF" {
        bail!("the file is not a kernel module: give a .ko file, and decompress it if it is compressed");
    }

    let vermagic = modinfo_field(&mut context.shell, new.as_ref(), "vermagic")?;
    let built_for = vermagic.split(' ').next().unwrap_or_default();
    if built_for != kernel {
        let difference = format!("the module's vermagic is for Linux {built_for:?}, and this host runs {kernel}");
        ensure!(
            has_compatible_symbols(context, name, new, &vermagic),
            "{difference}: rebuild it"
        );
        context.warn(&format!(
            "{difference}: the kernel judges it by the versions of its symbols"
        ));
    }

    // Modules for old kernels have no field `name`, so an empty name is accepted.
    match canonical_name(&modinfo_field(&mut context.shell, new.as_ref(), "name")?) {
        found if found.is_empty() || found == *name => Ok(()),
        found => Err(anyhow!(
            "the file has the module {found}, not {name}: add --module {found}"
        )),
    }
}

/// Returns whether the kernel would load a module although its vermagic names another kernel release. That requires the
/// same features and matching symbol versions, which are compared with one of the kernel's own modules.
fn has_compatible_symbols(context: &mut StepContext, name: &str, new: &Path, vermagic: &str) -> bool {
    let loaded = fs::read_to_string("/proc/modules").unwrap_or_default();
    let mut names = [name]
        .into_iter()
        .chain(loaded.lines().filter_map(|line| line.split(' ').next()));
    let find = |name| {
        context
            .shell
            .capture("modinfo", &mut tool_command("modinfo", &["-n", name]))
            .ok()
    };
    let Some(reference) = names.find_map(find).map(|file| PathBuf::from(file.trim())) else {
        return false;
    };

    let features = |vermagic: &str| vermagic.split_once(' ').map(|(_, rest)| rest.trim().to_owned());
    let has_same_features = modinfo_field(&mut context.shell, reference.as_ref(), "vermagic")
        .is_ok_and(|reference_magic| features(&reference_magic) == features(vermagic));
    let [ours, theirs] = [new, &reference].map(|file| {
        context
            .shell
            .capture(
                "modprobe",
                tool_command("modprobe", &["--dump-modversions", "--"]).arg(file),
            )
            .unwrap_or_default()
    });

    has_same_features && vermagic.contains(" modversions") && symbols_agree(&ours, &theirs)
}

/// Returns whether two lists of symbol versions agree on all symbols that both have. Each line has a checksum and a
/// symbol. A list without `module_layout` never agrees, because every module with symbol versions has that symbol.
fn symbols_agree(ours: &str, theirs: &str) -> bool {
    let differs = |line: &str| {
        theirs
            .lines()
            .any(|other| other != line && other.split('\t').nth(1) == line.split('\t').nth(1))
    };
    [ours, theirs].iter().all(|list| list.contains("module_layout")) && !ours.lines().any(differs)
}

/// Builds the folder `preview`: links the kernel's modules and the new module into it, and lets depmod index them.
/// Fails if modprobe would then not choose the new module.
fn build_preview(
    context: &mut StepContext,
    ModuleFiles { name, new, preview, .. }: &ModuleFiles,
    kernel: &str,
) -> Result<()> {
    let modules = Path::new("/lib/modules").join(kernel);
    let partial = preview.with_extension("partial");
    let mirror = partial.join("lib/modules").join(kernel);
    delete(&partial)?;

    let link_modules = || {
        fs::create_dir_all(mirror.join("updates"))?;
        // Newer versions of kmod look in `usr/lib/modules`.
        symlink(".", partial.join("usr"))?;

        // The index files are not linked, because depmod writes new ones.
        let is_index = |entry: &str| {
            entry.starts_with("modules.")
                && !matches!(&entry["modules.".len()..], "order" | "builtin" | "builtin.modinfo")
        };
        for entry in list_names(&modules)?
            .iter()
            .filter(|entry| *entry != "updates" && !is_index(entry))
        {
            symlink(modules.join(entry), mirror.join(entry))?;
        }
        for entry in list_names(&modules.join("updates"))?
            .iter()
            .filter(|entry| **entry != format!("{name}.ko"))
        {
            symlink(modules.join("updates").join(entry), mirror.join("updates").join(entry))?;
        }
        fs::hard_link(new, mirror.join(format!("updates/{name}.ko")))
    };
    link_modules().with_context(cannot("create", &mirror))?;

    context.shell.run(
        "depmod",
        tool_command("depmod", &["--basedir"]).arg(&partial).arg(kernel),
    )?;
    let found = context.shell.capture(
        "modinfo",
        tool_command("modinfo", &["-n", name, "--basedir"]).arg(&partial),
    )?;
    if !has_same_content(Path::new(found.trim()), new) {
        let other = found.trim().replacen(&*partial.to_string_lossy(), "", 1);
        bail!("modprobe would prefer {other}: remove it, or update its package");
    }

    fs::rename(&partial, preview).with_context(cannot("create", preview))
}

/// Returns whether both files can be read and have the same content.
fn has_same_content(one: &Path, other: &Path) -> bool {
    fs::read(one).is_ok_and(|one| fs::read(other).is_ok_and(|other| one == other))
}

/// Copies a module atomically and durably.
fn copy_atomically(source: &Path, target: &Path) -> Result<()> {
    create_folder(target.parent().unwrap_or(target), 0o755)?;
    let copy = || {
        let draft = AtomicFile::with_temporary_path(target.with_extension("hearsay-new"), target)?;
        io::copy(&mut File::open(source)?, &mut draft.file())?;
        draft.file().set_permissions(Permissions::from_mode(0o644))?;
        draft.commit()
    };
    copy().with_context(cannot("write", target))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_module_of_somebody_else_is_set_aside() {
        let folder = tempfile::tempdir().unwrap();
        let [new, old, target] = ["new.ko", "old.ko", "a.ko"].map(|name| folder.path().join(name));
        let files = ModuleFiles {
            name: "a".to_owned(),
            new,
            old,
            target,
            preview: PathBuf::new(),
        };
        fs::write(&files.new, "new").unwrap();

        for content in ["new", "one", "two"] {
            fs::write(&files.target, content).unwrap();
            files.set_aside_foreign(&mut |_| {}).unwrap();
        }

        let kept = [1, 2].map(|number| fs::read_to_string(folder.path().join(format!("a.set-aside-{number}"))));
        assert_eq!(kept.map(Result::unwrap), ["one", "two"]);
    }

    #[test]
    fn shared_symbols_must_have_the_same_versions() {
        let ours = "0x01\tmodule_layout\n0x02\tprintk\n";
        let theirs = [
            "0x01\tmodule_layout\n0x03\tkfree\n",
            "0x01\tmodule_layout\n0x04\tprintk\n",
            "",
        ];
        assert_eq!(theirs.map(|theirs| symbols_agree(ours, theirs)), [true, false, false]);
    }
}

//! Identifies, loads and unloads kernel modules. Updates of the kind `driver` use it, and so do updates of packages
//! that build a module (`--module`).

use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Result, anyhow, bail};
use hearsay_control::model::release::Release;
use serde::{Deserialize, Serialize};

use super::component::list_names;
use super::kind::require_programs_and_root;
use super::shell::{Shell, tool_command};

/// The fields that tell builds of a module apart. Any of them may be empty.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ModuleIdentity {
    pub(super) version: String,
    /// The checksum of the module's source (`srcversion`).
    source: String,
    /// The linker's build id, which is known only for a loaded module.
    build: String,
}

impl ModuleIdentity {
    /// Returns the identity of the loaded module with this name, or `None` if it is not loaded.
    pub(super) fn from_loaded(name: &str) -> Option<Self> {
        let build = fs::read(sysfs_folder(name).join("notes/.note.gnu.build-id")).unwrap_or_default();
        let build = hex::encode(build);
        let identity = Self {
            version: read_attribute(name, "version"),
            source: read_attribute(name, "srcversion"),
            build,
        };
        (read_attribute(name, "initstate") == "live").then_some(identity)
    }

    /// Returns the identity of a module's file. `module` is either a path, or a name whose file modprobe would load.
    pub(super) fn from_file(shell: &mut Shell, module: &OsStr) -> Result<Self> {
        let version = modinfo_field(shell, module, "version")?;
        let source = modinfo_field(shell, module, "srcversion")?;
        Ok(Self { version, source, build: String::new() })
    }

    /// Compares the version and the source checksum. The build id is ignored, because it is unknown for a file.
    pub(super) fn matches(&self, other: &Self) -> bool {
        (&self.version, &self.source) == (&other.version, &other.source)
    }
}

/// Returns a module's name as the kernel writes it, with underscores for hyphens.
pub(super) fn canonical_name(name: &str) -> String {
    name.replace('-', "_")
}

fn sysfs_folder(name: &str) -> PathBuf {
    Path::new("/sys/module").join(canonical_name(name))
}

/// Reads one of a loaded module's files in `/sys/module`. Returns an empty string if the file is missing.
fn read_attribute(name: &str, file: &str) -> String {
    fs::read_to_string(sysfs_folder(name).join(file))
        .unwrap_or_default()
        .trim()
        .to_owned()
}

/// Returns a field of a module's file, as `modinfo` prints it.
pub(super) fn modinfo_field(shell: &mut Shell, module: &OsStr, name: &str) -> Result<String> {
    Ok(shell
        .capture("modinfo", tool_command("modinfo", &["-F", name]).arg(module))?
        .trim()
        .to_owned())
}

/// Fails if this host cannot replace the module. Returns the identity of the loaded module, if it is loaded.
pub(super) fn prepare(release: &Release, name: &str) -> Result<Option<ModuleIdentity>> {
    require_programs_and_root(release, &["modinfo", "modprobe", "insmod", "rmmod", "depmod"])?;
    if sysfs_folder(name).exists() && !sysfs_folder(name).join("initstate").exists() {
        bail!("{name} is built into the kernel, so it cannot be replaced");
    }
    Ok(ModuleIdentity::from_loaded(name))
}

/// Fails if a module is in use. Use by processes is accepted if the release names services, because stopping them may
/// free the module. Use by other modules is never accepted.
pub(super) fn ensure_unused(name: &str, services: &[String]) -> Result<()> {
    let holders = list_names(&sysfs_folder(name).join("holders")).unwrap_or_default();
    let is_used = read_attribute(name, "refcnt").parse().is_ok_and(|users: u64| users > 0);
    let may_become_free = !is_used || !services.is_empty();
    if holders.is_empty() && may_become_free {
        return Ok(());
    }

    let by = if holders.is_empty() {
        String::new()
    } else {
        format!(" by {}", holders.join(", "))
    };
    Err(anyhow!(
        "the module {name} is in use{by}: name its users with --service, or update its package without --module and \
         use `hearsay reboot`"
    ))
}

pub(super) fn unload(shell: &mut Shell, name: &str) -> Result<()> {
    if !sysfs_folder(name).exists() {
        return Ok(());
    }

    ensure_unused(name, &[])?;
    shell.log(&format!("unloading {name}"));
    shell.run("rmmod", &mut tool_command("rmmod", &[name])).map(drop)
}

/// Replaces the loaded module by the installed one.
pub(super) fn reload(shell: &mut Shell, name: &str) -> Result<()> {
    unload(shell, name)?;
    shell.log(&format!("loading {name}"));
    shell.run("modprobe", &mut tool_command("modprobe", &[name])).map(drop)
}

/// Reloads the module that was loaded before the update, or unloads it if `old` is `None`. The old module's file must
/// be installed.
pub(super) fn restore(shell: &mut Shell, name: &str, old: Option<&ModuleIdentity>) -> Result<()> {
    match old {
        None => unload(shell, name),
        // The old build is still loaded. An empty identity cannot prove that, because it fits any unmarked build.
        Some(old) if *old != ModuleIdentity::default() && ModuleIdentity::from_loaded(name).as_ref() == Some(old) => {
            Ok(())
        }
        Some(_) => reload(shell, name),
    }
}

/// Fails unless the wanted build of a module is loaded.
pub(super) fn ensure_loaded(name: &str, wanted: &ModuleIdentity) -> Result<()> {
    match ModuleIdentity::from_loaded(name) {
        None => Err(anyhow!("the module {name} is not loaded")),
        Some(loaded) if loaded.matches(wanted) => Ok(()),
        Some(ModuleIdentity { version, source, .. }) => {
            Err(anyhow!("another build of {name} is loaded: {version} {source}"))
        }
    }
}

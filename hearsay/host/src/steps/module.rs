//! Kernel modules, of drivers and of packages.

use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};

use control::model::release::Release;
use serde::{Deserialize, Serialize};

use super::component::list;
use super::kind::require;
use super::shell::{Shell, tool};

/// The fields that tell builds of a module apart. Any of them may be empty.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Identity {
    pub(super) version: String,
    /// Checksum of its source.
    source: String,
    /// The linker's build id, which is only known of a loaded module.
    build: String,
}

impl Identity {
    /// Returns that of the loaded module.
    pub(super) fn of_loaded(name: &str) -> Option<Self> {
        let build = fs::read(folder(name).join("notes/.note.gnu.build-id")).unwrap_or_default();
        let build = build.iter().map(|byte| format!("{byte:02x}")).collect();
        let identity = Self { version: attribute(name, "version"), source: attribute(name, "srcversion"), build };
        (attribute(name, "initstate") == "live").then_some(identity)
    }

    /// Returns that of a file, or of the file that modprobe would load for a name.
    pub(super) fn of_file(shell: &mut Shell, module: &OsStr) -> Result<Self, String> {
        let (version, source) = (field(shell, module, "version")?, field(shell, module, "srcversion")?);
        Ok(Self { version, source, build: String::new() })
    }

    pub(super) fn matches(&self, other: &Self) -> bool {
        (&self.version, &self.source) == (&other.version, &other.source)
    }
}

/// Returns a name as the kernel writes it.
pub(super) fn canonical(name: &str) -> String {
    name.replace('-', "_")
}

fn folder(name: &str) -> PathBuf {
    Path::new("/sys/module").join(canonical(name))
}

fn attribute(name: &str, file: &str) -> String {
    fs::read_to_string(folder(name).join(file)).unwrap_or_default().trim().to_owned()
}

/// Returns a field of a module's file.
pub(super) fn field(shell: &mut Shell, module: &OsStr, name: &str) -> Result<String, String> {
    Ok(shell.ask("modinfo", tool("modinfo", &["-F", name]).arg(module))?.trim().to_owned())
}

/// Fails if a module could not be replaced. Returns the loaded one.
pub(super) fn prepare(release: &Release, name: &str) -> Result<Option<Identity>, String> {
    require(release, &["modinfo", "modprobe", "insmod", "rmmod", "depmod"])?;
    if folder(name).exists() && !folder(name).join("initstate").exists() {
        return Err(format!("{name} is built into the kernel, so it cannot be replaced"));
    }
    Ok(Identity::of_loaded(name))
}

/// Fails if a module has users, unless stopping the release's services may free it.
pub(super) fn refuse_used(name: &str, services: &[String]) -> Result<(), String> {
    let holders = list(&folder(name).join("holders")).unwrap_or_default();
    let is_used = attribute(name, "refcnt").parse().is_ok_and(|users: u64| users > 0);
    if holders.is_empty() && !(is_used && services.is_empty()) {
        return Ok(());
    }
    let by = if holders.is_empty() { String::new() } else { format!(" by {}", holders.join(", ")) };
    Err(format!(
        "the module {name} is in use{by}: name its users with --service, or update its package without --module and \
         use `hearsay reboot`"
    ))
}

pub(super) fn unload(shell: &mut Shell, name: &str) -> Result<(), String> {
    if !folder(name).exists() {
        return Ok(());
    }
    refuse_used(name, &[])?;
    shell.say(&format!("unloading {name}"));
    shell.run("rmmod", &mut tool("rmmod", &[name])).map(drop)
}

/// Replaces the loaded module by the installed one.
pub(super) fn reload(shell: &mut Shell, name: &str) -> Result<(), String> {
    unload(shell, name)?;
    shell.say(&format!("loading {name}"));
    shell.run("modprobe", &mut tool("modprobe", &[name])).map(drop)
}

/// Brings back the module that was loaded, or its absence. Its file must be installed.
pub(super) fn restore(shell: &mut Shell, name: &str, old: Option<&Identity>) -> Result<(), String> {
    match old {
        None => unload(shell, name),
        Some(old) if *old != Identity::default() && Identity::of_loaded(name).as_ref() == Some(old) => Ok(()),
        Some(_) => reload(shell, name),
    }
}

/// Requires a build of a module to be loaded.
pub(super) fn check(name: &str, wanted: &Identity) -> Result<(), String> {
    match Identity::of_loaded(name) {
        None => Err(format!("the module {name} is not loaded")),
        Some(loaded) if loaded.matches(wanted) => Ok(()),
        Some(Identity { version, source, .. }) => Err(format!("another build of {name} is loaded: {version} {source}")),
    }
}

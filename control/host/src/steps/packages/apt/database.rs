//! Reads the parts of dpkg's database that a rollback needs: the control files and configuration files of installed
//! packages, and the diversions. The files are read directly, because paths need not be UTF-8, and lists can be longer
//! than the output that a step keeps of a command.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::fs;
use std::io::ErrorKind;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use super::{in_root, qualified_name, query_installed, uses_dpkg_root};
use crate::steps::cannot;
use crate::steps::component::list_names;
use crate::steps::kind::StepContext;
use crate::steps::packages::manager::Package;
use crate::steps::shell::tool_command;

const SCRIPT_NAMES: [&str; 5] = ["config", "preinst", "postinst", "prerm", "postrm"];

/// A configuration file, as dpkg has recorded it.
#[derive(Debug, PartialEq)]
pub(super) struct Conffile {
    pub(super) path: PathBuf,
    /// The MD5 sum of the content that the package came with.
    pub(super) checksum: String,
    /// True if only an earlier version of the package had this file.
    pub(super) is_obsolete: bool,
    /// True if the package does not have this file, and asks dpkg to remove it.
    pub(super) is_removed_on_upgrade: bool,
}

impl Conffile {
    /// Parses a line of the field `Conffiles`, such as ` /etc/web.conf 0123abcd obsolete`.
    pub(super) fn parse(line: &str) -> Option<Self> {
        let mut rest = line.strip_prefix(' ')?;
        let mut take_flag = |flag| rest.strip_suffix(flag).map(|before| rest = before).is_some();
        let is_removed_on_upgrade = take_flag(" remove-on-upgrade");
        let is_obsolete = take_flag(" obsolete");

        let (path, checksum) = rest.rsplit_once(' ')?;
        Some(Self {
            path: path.into(),
            checksum: checksum.to_owned(),
            is_obsolete,
            is_removed_on_upgrade,
        })
    }
}

/// Returns the files that dpkg keeps for an installed package, by their extension, such as `list` or `postinst`.
pub(super) fn info_files(package: &Package) -> Result<BTreeMap<String, PathBuf>> {
    let folder = in_root("var/lib/dpkg/info");
    // Only a package that can be installed for several architectures at once has the architecture in these names.
    let qualified = qualified_name(package);
    let stem = if folder.join(format!("{qualified}.list")).exists() {
        &qualified
    } else {
        &package.name
    };

    let names = list_names(&folder).with_context(cannot("read", &folder))?;
    let own_file = |name: &String| {
        let (owner, extension) = name.rsplit_once('.')?;
        (owner == stem).then(|| (extension.to_owned(), folder.join(name)))
    };
    Ok(names.iter().filter_map(own_file).collect())
}

/// Returns the text of all maintainer scripts of an installed package.
pub(super) fn scripts(package: &Package) -> Result<String> {
    let files = info_files(package)?;
    let mut text = String::new();
    for file in SCRIPT_NAMES.iter().filter_map(|name| files.get(*name)) {
        text += &String::from_utf8_lossy(&fs::read(file).with_context(cannot("read", file))?);
    }
    Ok(text)
}

/// Reads a file that has a path in each line.
pub(super) fn read_paths(file: &Path) -> Result<Vec<PathBuf>> {
    let text = match fs::read(file) {
        Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
        text => text.with_context(cannot("read", file))?,
    };
    let lines = text.split(|&byte| byte == b'\n').filter(|line| !line.is_empty());
    Ok(lines.map(|line| OsStr::from_bytes(line).into()).collect())
}

/// Returns the places to which the files of a package are diverted, by their paths in the package.
pub(super) fn diversions(package: &Package) -> Result<BTreeMap<PathBuf, PathBuf>> {
    let lines = read_paths(&in_root("var/lib/dpkg/diversions"))?;
    // A diversion has three lines. It applies to all packages but the one that has made it.
    let (diversions, _) = lines.as_chunks::<3>();
    Ok(diversions
        .iter()
        .filter(|[_, _, maker]| maker.as_os_str() != &*package.name)
        .map(|[from, to, _]| (from.clone(), to.clone()))
        .collect())
}

/// Returns the configuration files that dpkg remembers although no installed version has them. If one is deleted, dpkg
/// takes that for the administrator's wish, and does not install it again.
pub(super) fn remembered_conffiles(context: &mut StepContext) -> Result<BTreeSet<PathBuf>> {
    let listing = query_installed(context, "${db:Status-Status}\n${Conffiles}\n", &[])?;

    let mut remembered = BTreeSet::new();
    let mut is_removed = false;
    for line in listing.lines() {
        match Conffile::parse(line) {
            Some(file) if is_removed || file.is_obsolete => drop(remembered.insert(file.path)),
            Some(_) => {}
            None => is_removed = line == "config-files",
        }
    }
    Ok(remembered)
}

/// Makes ucf forget deleted files. It manages the configuration files that scripts generate, and would not create a
/// file again that it remembers.
pub(super) fn forget_in_ucf(context: &mut StepContext, deleted: &[PathBuf]) {
    if uses_dpkg_root() {
        return;
    }

    let checksums = fs::read_to_string("/var/lib/ucf/hashfile").unwrap_or_default();
    let known = checksums.lines().filter_map(|line| line.split_whitespace().nth(1));
    for path in known.filter(|path| deleted.iter().any(|file| file == Path::new(path))) {
        let mut purge = tool_command("ucf", &["--purge", path]);
        if let Err(error) = context.shell.run("ucf", purge.env("DEBIAN_FRONTEND", "noninteractive")) {
            context.warn(&format!("a later upgrade may not create {path} again: {error:#}"));
        }
    }
}

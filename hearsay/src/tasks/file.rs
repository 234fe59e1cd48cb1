//! The action `file`: puts a file in its place, and brings the old one back if a check fails.
//!
//! ```text
//! /etc/nginx/.nginx.conf.57.new   the new file until it is complete
//! /etc/nginx/.nginx.conf.57.old   the old file until the check has succeeded
//! orders/57/absent                exists for that time if there was no old file
//! ```

use std::ffi::OsString;
use std::fs::{self, Metadata, Permissions};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, fchown};
use std::path::{Path, PathBuf};
use std::time::Duration;

use control::host::without_code;
use control::model::action::{Action, File};
use control::session::{Order, Outcome, TaskResult};
use similar::TextDiff;

use super::log::Writer;
use super::machine::{Folder, sync};
use super::runner;

/// Mode of a new file.
const MODE: u32 = 0o644;

/// Longest old file that is compared, in bytes.
const OLD_MAX: u64 = 1 << 20;

/// Time for the shortest difference. After that a longer one does.
const PATIENCE: Duration = Duration::from_secs(5);

/// The places of a file and of what is kept meanwhile.
struct Places {
    file: PathBuf,
    new: PathBuf,
    old: PathBuf,
    absent: PathBuf,
}

pub(super) fn run(file: &File, order: &Order, folder: &Folder<'_>) -> Result<TaskResult, String> {
    let places = Places::find(&file.to, folder)?;
    let old = places.read_old()?;
    if file.dry_run {
        let text = places.compare(file, old.as_ref())?;
        let mut log = Writer::new(folder.path());
        log.write(text.as_bytes());
        return Ok(without_code(order.number, Outcome::Successful, "", log.length()));
    }
    if let Err(error) = places.install(file, old.as_ref()) {
        let undone = places.undo().map_or_else(|error| format!(", and {error}"), |()| String::new());
        return Err(format!("cannot write {}: {error}{undone}", file.to));
    }
    let Some(check) = &file.check else { return Ok(without_code(order.number, Outcome::Successful, "", 0)) };
    let words = ["sh", "-c", check].map(str::to_owned);
    let result = runner::run_command(&words, &[], order, folder);
    let (outcome, reason, log_bytes) = match result {
        Ok(result) if result.outcome == Outcome::Successful => {
            places.forget().map_err(|error| format!("cannot remove {}: {error}", places.old.display()))?;
            return Ok(result);
        }
        Ok(TaskResult { outcome, reason, exit_code, log_bytes, .. }) => {
            let reason = if reason.is_empty() { format!("the check ended with exit code {exit_code}") } else { reason };
            (outcome, reason, log_bytes)
        }
        Err(reason) => (Outcome::Failed, reason, 0),
    };
    let end = places.undo().map_or_else(|error| error, |()| format!("{} is as before", file.to));
    Ok(without_code(order.number, outcome, &format!("{reason}: {end}"), log_bytes))
}

/// Ends what a runner left that has died: the old file comes back, unless the check had succeeded.
pub(super) fn recover(folder: &Folder<'_>) -> Result<(), String> {
    let order = folder.read_order().map_err(|error| format!("cannot read the order to undo it: {error}"))?;
    let Ok(Action::File(file)) = serde_json::from_str(&order.action) else { return Ok(()) };
    Places::find(&file.to, folder)?.undo()
}

impl Places {
    /// Returns the places for an order. If the path is a symbolic link, the file behind it changes.
    fn find(path: &str, folder: &Folder<'_>) -> Result<Self, String> {
        let file = match fs::canonicalize(path) {
            Ok(file) => file,
            Err(error) if error.kind() == ErrorKind::NotFound => {
                if fs::symlink_metadata(path).is_ok() {
                    return Err(format!("{path} is a symbolic link to nothing: remove it, or name another path"));
                }
                path.into()
            }
            Err(error) => return Err(format!("cannot find {path}: {error}")),
        };
        let beside = |end: &str| {
            let mut name = OsString::from(".");
            for part in
                [file.file_name().unwrap_or_default(), ".".as_ref(), folder.path().file_name().unwrap_or_default()]
            {
                name.push(part);
            }
            name.push(end);
            file.with_file_name(name)
        };
        Ok(Self { new: beside(".new"), old: beside(".old"), absent: folder.path().join("absent"), file })
    }

    /// Returns what is known about the old file, if there is one.
    fn read_old(&self) -> Result<Option<Metadata>, String> {
        match fs::metadata(&self.file) {
            Ok(old) if old.is_file() => fs::File::open(&self.file).map(|_| Some(old)).map_err(|error| {
                format!("cannot read {}: {error}. Let the agent read it, or move it away", self.file.display())
            }),
            Ok(_) => Err(format!("{} is no regular file: name another path", self.file.display())),
            Err(error) if error.kind() == ErrorKind::NotFound => match self.file.parent() {
                Some(parent) if !parent.exists() => {
                    Err(format!("there is no folder {}: create it first", parent.display()))
                }
                _ => Ok(None),
            },
            Err(error) => Err(format!("cannot read {}: {error}", self.file.display())),
        }
    }

    /// Puts the new file in its place. It is there completely or not at all.
    fn install(&self, file: &File, old: Option<&Metadata>) -> io::Result<()> {
        let mode = file.mode_bits().map_err(io::Error::other)?;
        let mode = mode.or(old.map(|old| old.mode() & 0o7777)).unwrap_or(MODE);
        remove(&self.new)?;
        let mut new = fs::File::options().write(true).create_new(true).mode(0o600).open(&self.new)?;
        new.write_all(file.content.as_deref().unwrap_or_default().as_bytes())?;
        if let Some(old) = old {
            fchown(&new, Some(old.uid()), Some(old.gid()))?;
        }
        new.set_permissions(Permissions::from_mode(mode))?;
        new.sync_all()?;
        if file.check.is_some() {
            if old.is_some() {
                remove(&self.old)?;
                fs::hard_link(&self.file, &self.old)?;
            } else {
                fs::File::create(&self.absent)?;
                sync(self.absent.parent().unwrap_or(Path::new("/")))?;
            }
        }
        fs::rename(&self.new, &self.file)?;
        self.sync()
    }

    /// Brings back what was there before `install`. If there is nothing to bring back, it does nothing.
    fn undo(&self) -> Result<(), String> {
        let undo = || {
            remove(&self.new)?;
            if self.old.try_exists()? {
                fs::rename(&self.old, &self.file)?;
                // Two names of the same file both stay.
                remove(&self.old)?;
            } else if self.absent.try_exists()? {
                remove(&self.file)?;
                remove(&self.absent)?;
            }
            self.sync()
        };
        undo().map_err(|error: io::Error| {
            format!("cannot bring back {} from {}: {error}", self.file.display(), self.old.display())
        })
    }

    /// Forgets the old file.
    fn forget(&self) -> io::Result<()> {
        remove(&self.old)?;
        remove(&self.absent)
    }

    fn sync(&self) -> io::Result<()> {
        sync(self.file.parent().unwrap_or(Path::new("/")))
    }

    /// Describes what would change.
    fn compare(&self, file: &File, old: Option<&Metadata>) -> Result<String, String> {
        if let Some(length) = old.map(Metadata::len).filter(|&length| length > OLD_MAX) {
            return Err(format!("{} has {length} bytes, and is compared up to {OLD_MAX}", file.to));
        }
        let text = old.map_or(Ok(Vec::new()), |_| fs::read(&self.file));
        let text = text.map_err(|error| format!("cannot read {}: {error}", file.to))?;
        let (text, new) = (String::from_utf8_lossy(&text), file.content.as_deref().unwrap_or_default());
        let from = if old.is_some() { &file.to } else { "/dev/null" };
        let diff = TextDiff::configure().timeout(PATIENCE).diff_lines(&*text, new);
        let mut change = diff.unified_diff().header(from, &file.to).to_string();
        let mode = old.map(|old| old.mode() & 0o7777);
        if let (Some(old), Some(new)) = (mode, file.mode_bits()?)
            && old != new
        {
            change += &format!("mode {old:o} becomes {new:o}\n");
        }
        let same = if old.is_some() { "no change\n" } else { "a new file without content\n" };
        Ok(if change.is_empty() { same.to_owned() } else { change })
    }
}

/// Removes a file, if it is there.
fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

//! A member on this machine, as its steps see it.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use control::services::member::{self, Record, Release, Site as _, Verdict};

use super::folder::Folder;
use super::redis::{self, Redis};
use super::{detached, scripts, unit};
use crate::machine::{self, Machine};
use crate::steps::cannot;
use crate::steps::component::list;
use crate::steps::output::{Output, one_line};
use crate::steps::shell::{Mode, Shell};

const CHECK_TIMEOUT: Duration = Duration::from_secs(10);
const SAFE_TIMEOUT: Duration = Duration::from_secs(60);

/// Time for the commands that start and stop a member, beside its own.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(60);

/// Number of the last lines of a member that has exited, which a step repeats.
const LINES: usize = 10;

pub(super) struct Site {
    folder: Folder,
    shell: Shell,
    /// Folder of the step's order. The agent's own checks have none.
    order: Option<PathBuf>,
    begin: Instant,
    /// True if the output of the last start was repeated.
    has_quoted: bool,
}

/// The reason why `run.sh` is not running, and its output.
pub(super) struct Exit {
    pub(super) reason: String,
    pub(super) output: String,
}

/// Makes all changes in a folder's file system durable.
pub(super) fn sync(folder: &Path) -> Result<(), String> {
    let opened = File::open(folder).map_err(cannot("open", folder))?;
    rustix::io::retry_on_intr(|| rustix::fs::syncfs(&opened)).map_err(cannot("sync the file system of", folder))
}

impl Site {
    pub(super) fn new(folder: Folder, order: Option<&Path>) -> Result<Self, String> {
        let shell = Shell::new(folder.path(), Output::new(folder.state("scripts.log"), order.is_some()))?;
        Ok(Self { folder, shell, order: order.map(Path::to_owned), begin: Instant::now(), has_quoted: false })
    }

    /// Runs `install.sh`, if the role has it.
    pub(super) fn install(&mut self, new: &Release, old: Option<&Release>, limit: Duration) -> Result<(), String> {
        // A missing file of secrets must fail here, before anything stops.
        for warning in scripts::check_secrets(new)? {
            self.say(&format!("warning: {warning}"));
        }
        if let Some(mut command) = scripts::command(&self.folder, new, "install.sh")? {
            command.env("HEARSAY_PREVIOUS", old.map(|old| self.folder.scripts(old)).unwrap_or_default());
            command.env("HEARSAY_PREVIOUS_VERSION", old.map_or("", |old| &old.stack_version));
            self.shell.allow(limit);
            self.shell.run("install.sh", &mut command)?;
        }
        scripts::hand_over(&self.folder, new)
    }

    /// Looks at the member's data, if it is Redis.
    pub(super) fn redis(&mut self, release: &Release) -> Result<Option<Redis>, String> {
        if !redis::is_redis(&self.folder, release) {
            return Ok(None);
        }
        let is_running = self.exit()?.is_none();
        Redis::read(&self.folder, is_running).map(Some)
    }

    /// Saves the position of a Redis that runs or has just stopped. Without it a comparison only refuses more.
    fn note_position(&self, has_stopped: bool) {
        let _ = Redis::read(&self.folder, true).and_then(|redis| redis.save(has_stopped));
    }

    /// Guards a unit that an earlier version of the agent has started.
    pub(super) fn add_guard(&mut self) {
        self.shell.allow(COMMAND_TIMEOUT);
        if let Err(error) = unit::add_guard(&mut self.shell, &self.folder) {
            self.say(&format!("warning: {error}"));
        }
    }

    fn exit(&mut self) -> Result<Option<Exit>, String> {
        self.shell.allow(CHECK_TIMEOUT);
        if unit::is_available(&self.folder) {
            unit::exit(&mut self.shell, &self.folder)
        } else {
            Ok(detached::exit(&self.folder))
        }
    }

    /// Runs a script as the role's user, and returns its output. One that the role does not have succeeds.
    fn run(&mut self, release: &Release, name: &str, limit: Duration, next: &Release) -> Result<String, String> {
        let Some(mut command) = scripts::command(&self.folder, release, name)? else { return Ok(String::new()) };
        command.env("HEARSAY_NEXT_CONFIG", self.folder.config(next));
        let (shell, mode) = (&mut self.shell, if name == "init.sh" { Mode::Shown } else { Mode::Asked });
        shell.allow(limit);
        let run = |command: &mut _| shell.execute(name, command, mode)?.success(name);
        let ended = scripts::as_user(scripts::user(&self.folder, release), &mut command, run);
        // The words of a check that says what is wrong are enough.
        let prefix = format!("{name} exited with code 1: ");
        ended.map_err(|error| error.strip_prefix(&prefix).filter(|_| mode == Mode::Asked).unwrap_or(&error).to_owned())
    }
}

impl member::Site for Site {
    fn now(&self) -> Duration {
        self.begin.elapsed()
    }

    fn sleep(&mut self, time: Duration) {
        std::thread::sleep(time);
    }

    fn say(&mut self, line: &str) {
        self.shell.say(line);
    }

    fn is_cancelled(&self) -> bool {
        self.order.as_ref().is_some_and(|order| machine::Folder::new(&Machine, order.clone()).is_cancelled())
    }

    fn write(&mut self, record: &Record) -> Result<(), String> {
        self.folder.write(record)
    }

    fn conclude(&mut self, verdict: &Verdict) {
        if *verdict != self.folder.verdict()
            && let Err(error) = self.folder.write_verdict(verdict)
        {
            self.say(&format!("warning: {error}"));
        }
    }

    fn storage(&mut self, release: &Release) -> Result<(bool, bool), String> {
        let storage = self.folder.storage();
        let names = list(&storage).map_err(cannot("read", &storage))?;
        // The storage may be a disk of its own.
        let is_empty = names.iter().all(|name| name == "lost+found" || name.starts_with(redis::NOTE));
        Ok((self.folder.scripts(release).join("init.sh").exists(), is_empty))
    }

    fn init(&mut self, release: &Release, limit: Duration) -> Result<(), String> {
        self.say("running init.sh");
        self.run(release, "init.sh", limit, release).and_then(|_| sync(&self.folder.storage()))
    }

    fn start(&mut self, release: &Release) -> Result<(), String> {
        self.has_quoted = false;
        scripts::hand_over(&self.folder, release)?;
        self.redis(release)?.map_or(Ok(()), |redis| redis.before_start(self))?;
        self.shell.allow(COMMAND_TIMEOUT);
        if unit::is_available(&self.folder) {
            unit::start(&mut self.shell, &self.folder, release)
        } else {
            detached::start(&self.folder, release)
        }
    }

    fn stop(&mut self) -> Result<(), String> {
        let is_redis = self.folder.record()?.current.is_some_and(|release| redis::is_redis(&self.folder, &release));
        let runs_redis = is_redis && self.exit()?.is_none();
        if runs_redis {
            self.note_position(false);
            Redis::read(&self.folder, true).map_or(Ok(()), |redis| redis.before_stop(self))?;
        }
        self.shell.allow(super::STOP_TIMEOUT + COMMAND_TIMEOUT);
        unit::stop(&mut self.shell, &self.folder)?;
        detached::stop(&self.folder)?;
        if runs_redis {
            self.note_position(true);
        }
        Ok(())
    }

    fn process(&mut self) -> Result<(), String> {
        let Some(Exit { reason, output }) = self.exit()? else { return Ok(()) };
        let lines: Vec<String> = output.lines().map(one_line).filter(|line| !line.is_empty()).collect();
        let Some(last) = lines.last() else { return Err(reason) };
        if self.order.is_some() && !std::mem::replace(&mut self.has_quoted, true) {
            self.say("last output of run.sh:");
            lines[lines.len().saturating_sub(LINES)..].iter().for_each(|line| self.say(&format!("  {line}")));
        }
        Err(format!("{reason}: {last}"))
    }

    fn check(&mut self, release: &Release) -> Result<String, String> {
        let output = self.run(release, "check.sh", CHECK_TIMEOUT, release);
        if redis::is_redis(&self.folder, release) {
            self.note_position(false);
        }
        Ok(one_line(output?.lines().next().unwrap_or_default()))
    }

    fn safe(&mut self, release: &Release, next: &Release) -> Result<(), String> {
        self.run(release, "safe.sh", SAFE_TIMEOUT, next).map(drop)
    }

    fn guard(&mut self, release: &Release) -> Result<(), String> {
        self.redis(release)?.map_or(Ok(()), |redis| redis.guard())
    }
}

//! Does the IO for the steps and health checks of a member (one role of a service on this host).
//!
//! `control::services::member` decides what happens, and calls the trait `member::Site`, which this file implements. It
//! runs the scripts of the member's stack, starts and stops `run.sh`, and saves the member's record.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use control::model::step::service::ServiceStep;
use control::services::Script;
use control::services::member::{self, Record, Release, Site as _, Verdict};

use super::folder::Folder;
use super::redis::{self, Redis};
use super::scripts::Variables;
use super::{SURVEY, cause, detached, scripts, secrets, unit};
use crate::machine::{self, Machine};
use crate::steps::cannot;
use crate::steps::component::list;
use crate::steps::output::{Output, one_line};
use crate::steps::shell::{Mode, Shell};

/// The default time limit for `check.sh`, and the limit for asking systemd whether the member runs.
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);
/// The time limit for `rotate.sh`, and the least time limit for `safe.sh`.
const SAFE_TIMEOUT: Duration = Duration::from_secs(60);

/// The time limit for the commands that start and stop a member, in addition to the time that the member has to exit.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(60);

/// The exit code with which a check reports that it got no response. The program `timeout` uses the same code.
const TIMED_OUT: i32 = 124;

/// The number of final output lines that a step copies to its log when the member has exited.
const LINES: usize = 10;

/// One member, for the duration of one step or health check.
pub(super) struct Site {
    folder: Folder,
    shell: Shell,
    /// The folder of the server's order for this step. It is `None` for the checks that the agent starts by itself.
    order: Option<PathBuf>,
    begin: Instant,
    /// True if the output of `run.sh` has been copied to the log since the last start.
    has_quoted: bool,
    /// The environment variables that describe the step, which all scripts get.
    variables: Variables,
    /// True if the last script ran out of time, or reported that it got no response.
    has_timed_out: bool,
    /// True if the last run of `check.sh` succeeded.
    has_passed: bool,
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
    pub(super) fn new(folder: Folder, order: Option<(&Path, &ServiceStep)>) -> Result<Self, String> {
        let shell = Shell::new(folder.path(), Output::new(folder.state("scripts.log"), order.is_some()))?;
        Ok(Self {
            folder,
            shell,
            order: order.map(|(path, _)| path.to_owned()),
            begin: Instant::now(),
            has_quoted: false,
            variables: order.map(|(_, step)| scripts::of_step(step)).unwrap_or_default(),
            has_timed_out: false,
            has_passed: false,
        })
    }

    pub(super) fn has_passed(&self) -> bool {
        self.has_passed
    }

    /// Runs `install.sh` if the role has it, and then gives the member's folders to the role's user.
    pub(super) fn install(&mut self, new: &Release, record: &Record, limit: Duration) -> Result<(), String> {
        let old = record.current.as_ref();
        if let Some(mut command) = scripts::command(&self.folder, new, "install.sh")? {
            command.env(
                "HEARSAY_PREVIOUS",
                old.map(|old| self.folder.scripts(old)).unwrap_or_default(),
            );
            command.env("HEARSAY_PREVIOUS_VERSION", old.map_or("", |old| &old.stack_version));
            command.env("HEARSAY_STARTED", if record.is_started { "1" } else { "" });
            self.shell.allow(limit);
            self.shell.run("install.sh", &mut command)?;
        }

        scripts::hand_over(&self.folder, new)
    }

    /// Reads the state of the member's Redis data. Returns `None` if the member is not Redis.
    pub(super) fn redis(&mut self, release: &Release) -> Result<Option<Redis>, String> {
        if !redis::is_redis(&self.folder, release) {
            return Ok(None);
        }

        let is_running = self.exit()?.is_none();
        Redis::read(&self.folder, is_running).map(Some)
    }

    /// Saves the replication position of a Redis member that is running or has just stopped. Errors are ignored,
    /// because a missing position only makes a later comparison of the members more likely to refuse.
    fn note_position(&self, has_stopped: bool) {
        let _ = Redis::read(&self.folder, true).and_then(|redis| redis.save(has_stopped));
    }

    /// Adds the guard, a check that runs before each start, to a systemd unit that an earlier version of the agent has
    /// written without one.
    pub(super) fn add_guard(&mut self) {
        self.shell.allow(COMMAND_TIMEOUT);
        if let Err(error) = unit::add_guard(&mut self.shell, &self.folder) {
            self.say(&format!("warning: {error}"));
        }
    }

    /// Returns why `run.sh` is not running, or `None` if it is running.
    fn exit(&mut self) -> Result<Option<Exit>, String> {
        self.shell.allow(CHECK_TIMEOUT);
        if unit::is_available(&self.folder) {
            unit::exit(&mut self.shell, &self.folder)
        } else {
            Ok(detached::exit(&self.folder))
        }
    }

    /// Runs a script as the role's user, and returns its output. If the role has no such script, it succeeds with empty
    /// output.
    fn run(
        &mut self,
        release: &Release,
        name: &str,
        limit: Duration,
        extra_variables: Variables,
    ) -> Result<String, String> {
        self.has_timed_out = false;
        let Some(mut command) = scripts::command(&self.folder, release, name)? else {
            return Ok(String::new());
        };

        // `leader.sh` runs before a change, so its `HEARSAY_NEXT_CONFIG` is the configuration of the prepared release.
        let prepared = self.folder.record()?.prepared.filter(|_| name == Script::Leader.file());
        let next = prepared.as_ref().map_or(release, |(_, next)| next);
        command
            .env("HEARSAY_NEXT_CONFIG", self.folder.config(next))
            .envs(self.variables.clone())
            .envs(extra_variables);

        let is_shown = matches!(name, "init.sh" | "join.sh" | "leave.sh" | "promote.sh");
        let mode = if is_shown { Mode::Shown } else { Mode::Asked };
        let shell = &mut self.shell;
        let started_at = Instant::now();
        shell.allow(limit);
        let run = |command: &mut _| shell.execute(name, command, mode);
        let ended = scripts::as_user(scripts::user(&self.folder, release), &mut command, run);

        let code = ended.as_ref().ok().and_then(|ended| ended.status.code());
        self.has_timed_out = code == Some(TIMED_OUT) || ended.is_err() && started_at.elapsed() >= limit;

        let mut ended = ended?;
        if code != Some(0) {
            let output = if ended.error.trim().is_empty() {
                &ended.out
            } else {
                &ended.error
            };
            // The last line of a Java stack trace explains nothing, so the error quotes the cause instead.
            if output.lines().any(cause::is_frame) {
                ended.error = cause::find(&lines(output)).unwrap_or_default();
            }
        }

        // If a script fails in the ordinary way and says what is wrong, its own message is enough, without its name and
        // exit code. `init.sh` is always named.
        let ordinary_code = if self.has_timed_out { TIMED_OUT } else { 1 };
        let prefix = format!("{name} exited with code {ordinary_code}: ");
        let shorten = |error: String| {
            error
                .strip_prefix(&prefix)
                .filter(|_| name != "init.sh")
                .unwrap_or(&error)
                .into()
        };
        ended.success(name).map_err(shorten)
    }
}

/// Returns whether an entry of a storage is data of the member. `lost+found` is not, and may be there because the
/// storage can be a file system of its own. Folders of data that was set aside are not either.
pub(super) fn is_data(name: &str) -> bool {
    name != "lost+found" && !name.starts_with("set-aside-")
}

/// Splits output into cleaned lines, without empty lines and Java stack frames.
fn lines(output: &str) -> Vec<String> {
    output
        .lines()
        .map(one_line)
        .filter(|line| !line.is_empty() && !cause::is_frame(line))
        .collect()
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
        self.order
            .as_ref()
            .is_some_and(|order| machine::Folder::new(&Machine, order.clone()).is_cancelled())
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

    /// Returns whether the role has `init.sh`, and whether the storage is empty.
    fn storage(&mut self, release: &Release) -> Result<(bool, bool), String> {
        let storage = self.folder.storage();
        let names = list(&storage).map_err(cannot("read", &storage))?;
        let is_empty = names.iter().all(|name| !is_data(name) || redis::is_side_file(name));
        Ok((self.folder.scripts(release).join("init.sh").exists(), is_empty))
    }

    fn init(&mut self, release: &Release, limit: Duration) -> Result<(), String> {
        self.say("running init.sh");
        self.run(release, "init.sh", limit, Vec::new())
            .and_then(|_| sync(&self.folder.storage()))
    }

    fn start(&mut self, release: &Release) -> Result<(), String> {
        self.has_quoted = false;
        scripts::hand_over(&self.folder, release)?;
        if let Some(redis) = self.redis(release)? {
            redis.before_start(self)?;
        }

        self.shell.allow(COMMAND_TIMEOUT);
        if unit::is_available(&self.folder) {
            unit::start(&mut self.shell, &self.folder, release)
        } else {
            detached::start(&self.folder, release)
        }
    }

    fn stop(&mut self) -> Result<(), String> {
        let current = self.folder.record()?.current;
        let redis_release = current.filter(|release| redis::is_redis(&self.folder, release));
        let runs_redis = redis_release.is_some() && self.exit()?.is_none();
        if runs_redis && let Some(release) = redis_release {
            // A last check saves the replication position, and the built-in stack's `check.sh` also saves Redis's
            // users.
            let _ = self.check(&release);
            if let Ok(redis) = Redis::read(&self.folder, true) {
                redis.before_stop(self)?;
            }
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
        let Some(Exit { reason, output }) = self.exit()? else {
            return Ok(());
        };
        let lines = lines(&output);
        let Some(cause) = cause::find(&lines) else {
            return Err(reason);
        };

        if self.order.is_some() && !self.has_quoted {
            self.has_quoted = true;
            self.say("last output of run.sh:");
            for line in &lines[lines.len().saturating_sub(LINES)..] {
                self.say(&format!("  {line}"));
            }
        }

        Err(if detached::was_killed(&reason) {
            reason
        } else {
            format!("{reason}: {cause}")
        })
    }

    fn check(&mut self, release: &Release) -> Result<String, String> {
        let limit = release.check_timeout.unwrap_or(CHECK_TIMEOUT);
        let output = self.run(release, "check.sh", limit, Vec::new());
        self.has_passed = output.is_ok();

        if redis::is_redis(&self.folder, release) {
            self.note_position(false);
        }
        Ok(one_line(output?.lines().next().unwrap_or_default()))
    }

    fn safe(&mut self, release: &Release, next: &Release) -> Result<(), String> {
        let variables = vec![("HEARSAY_NEXT_CONFIG".to_owned(), self.folder.config(next).into())];
        let limit = SAFE_TIMEOUT.max(release.check_timeout.unwrap_or_default());
        self.run(release, "safe.sh", limit, variables).map(drop)
    }

    fn guard(&mut self, release: &Release) -> Result<(), String> {
        self.redis(release)?.map_or(Ok(()), |redis| redis.guard())
    }

    fn has_timed_out(&self) -> bool {
        self.has_timed_out
    }

    fn script(&mut self, script: Script, release: &Release, limit: Duration) -> Result<String, String> {
        let output = self.run(release, script.file(), limit, Vec::new())?;
        let last_line = lines(&output).pop().unwrap_or_default();
        if script == Script::Promote
            && let Some(order) = &self.order
        {
            std::fs::write(order.join(SURVEY), &last_line).map_err(cannot("write in", order))?;
        }
        Ok(last_line)
    }

    fn rotate(&mut self, release: &Release, sides: Option<[&Release; 2]>) -> Result<(), String> {
        let phase = if sides.is_some() { "begin" } else { "end" };
        let mut variables = vec![("HEARSAY_ROTATION".to_owned(), phase.into())];
        for (side, release) in ["OLD", "NEW"].into_iter().zip(sides.into_iter().flatten()) {
            let secrets = secrets::read(&self.folder, release)?.into_iter();
            variables.extend(secrets.map(|(name, value)| (format!("HEARSAY_{side}_{name}"), value.into())));
        }

        self.run(release, Script::Rotate.file(), SAFE_TIMEOUT, variables)
            .map(drop)
    }

    fn adopt(&mut self, release: &Release) -> Result<(), String> {
        if self.folder.state("environment").exists() {
            unit::write_environment(&self.folder, release)
        } else {
            Ok(())
        }
    }

    fn set_aside(&mut self) -> Result<(), String> {
        let storage = self.folder.storage();
        let names = list(&storage).map_err(cannot("read", &storage))?;
        let names: Vec<&str> = names.iter().map(String::as_str).filter(|name| is_data(name)).collect();

        if !names.is_empty() {
            let folder = redis::set_aside(&storage, &names).map_err(cannot("set aside the files in", &storage))?;
            self.say(&format!("its data is set aside in {}", folder.display()));
        }
        Ok(())
    }
}

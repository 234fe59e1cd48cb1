//! Does the IO for the steps and health checks of a member.
//!
//! `hearsay_control::services::member` decides what happens, and calls the trait `member::Site`, which this file
//! implements.
//!
//! `run.sh` runs as a systemd unit where that is available, and otherwise as a detached process.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};
use hearsay_control::model::digest::Digest;
use hearsay_control::model::step::service::ServiceStep;
use hearsay_control::services::Script;
use hearsay_control::services::member::{self, Record, Release, Verdict};
use hearsay_control::services::repair::{self, Findings};

use super::detached::ScriptEnd;
use super::folder::{MemberFolder, is_data};
use super::redis::{self, RedisState};
use super::scripts::Variables;
use super::{SURVEY_FILE, cause, detached, rescue, scripts, secrets, unit};
use crate::machine::{self, Machine};
use crate::mask::mask_text;
use crate::steps::cannot;
use crate::steps::component::list_names;
use crate::steps::output::{StepOutput, one_line};
use crate::steps::shell::{OutputMode, Shell};

/// The default time limit for `check.sh`, and the limit for asking systemd whether the member runs.
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);
/// The time limit for `rotate.sh`, and the least time limit for `safe.sh`.
const SAFE_TIMEOUT: Duration = Duration::from_secs(60);

/// The time limit for the commands that start and stop a member, in addition to the time that the member has to exit.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(60);

/// The exit code with which a check reports that it got no response. The program `timeout` uses the same code.
const TIMEOUT_EXIT_CODE: i32 = 124;

/// The exit code with which `safe.sh` says that the service could not spare the member even if all others were healthy.
/// It is `EX_CONFIG` of sysexits.h. A script may pass on the code of a tool by accident, and tools use the low numbers.
const NEVER_SAFE_EXIT_CODE: i32 = 78;

/// The number of final output lines that a step copies to its log when the member has exited.
const QUOTED_LINES_MAX: usize = 10;

/// One member, for the duration of one step or health check.
pub(super) struct MemberSite {
    folder: MemberFolder,
    shell: Shell,
    /// The folder of the server's order for this step. It is `None` for the checks that the agent starts by itself.
    order_folder: Option<PathBuf>,
    started_at: Instant,
    /// True if the output of `run.sh` has been copied to the log since the last start.
    has_logged_output: bool,
    /// The environment variables that describe the step, which all scripts get.
    variables: Variables,
    /// True if the last script ran out of time, or reported that it got no response.
    has_timed_out: bool,
    /// The exit code of the last script, if it has exited by itself.
    last_exit_code: Option<i32>,
    /// True if the last run of `check.sh` succeeded.
    has_passed_check: bool,
}

/// The reason why `run.sh` is not running, and its output.
pub(super) struct MemberExit {
    pub(super) reason: String,
    /// How `run.sh` ended, if that is the reason.
    pub(super) end: Option<ScriptEnd>,
    pub(super) output: String,
}

/// Makes all changes in a folder's file system durable.
pub(super) fn sync_file_system(folder: &Path) -> Result<()> {
    let opened = File::open(folder).with_context(cannot("open", folder))?;
    rustix::io::retry_on_intr(|| rustix::fs::syncfs(&opened)).with_context(cannot("sync the file system of", folder))
}

impl MemberSite {
    pub(super) fn new(folder: MemberFolder, order: Option<(&Path, &ServiceStep)>) -> Result<Self> {
        let shell = Shell::new(
            folder.path(),
            StepOutput::new(folder.state_file("scripts.log"), order.is_some()),
        )?;
        Ok(Self {
            folder,
            shell,
            order_folder: order.map(|(path, _)| path.to_owned()),
            started_at: Instant::now(),
            has_logged_output: false,
            variables: order.map_or_default(|(_, step)| scripts::step_variables(step)),
            has_timed_out: false,
            last_exit_code: None,
            has_passed_check: false,
        })
    }

    pub(super) fn has_passed_check(&self) -> bool {
        self.has_passed_check
    }

    /// Runs `install.sh` if the role has it, and then gives the member's folders to the role's user.
    pub(super) fn install(&mut self, new: &Release, record: &Record, limit: Duration) -> Result<()> {
        let old = record.current.as_ref();
        if let Some(mut command) = scripts::command(&self.folder, new, "install.sh")? {
            command.env("HEARSAY_PREVIOUS", old.map_or_default(|old| self.folder.scripts(old)));
            command.env("HEARSAY_PREVIOUS_VERSION", old.map_or("", |old| &old.stack_version));
            command.env("HEARSAY_STARTED", if record.is_started { "1" } else { "" });
            self.shell.set_time_limit(limit);
            self.shell.run("install.sh", &mut command)?;
        }

        scripts::chown_folders(&self.folder, new)
    }

    /// Reads the state of the member's Redis data. Returns `None` if the member is not Redis.
    pub(super) fn read_redis_state(&mut self, release: &Release) -> Result<Option<RedisState>> {
        if !redis::is_redis(&self.folder, release) {
            return Ok(None);
        }

        let is_running = self.find_exit()?.is_none();
        RedisState::read(&self.folder, is_running).map(Some)
    }

    /// Saves the replication position of a Redis member that is running or has just stopped. Errors are ignored,
    /// because a missing position only makes a later comparison of the members more likely to refuse.
    fn save_redis_position(&self, has_stopped: bool) {
        let queries_server = true;
        let _ = RedisState::read(&self.folder, queries_server).and_then(|redis| redis.save_position(has_stopped));
    }

    /// Returns why `run.sh` is not running, or `None` if it is running.
    fn find_exit(&mut self) -> Result<Option<MemberExit>> {
        self.shell.set_time_limit(CHECK_TIMEOUT);
        if unit::is_available(&self.folder) {
            unit::find_exit(&mut self.shell, &self.folder)
        } else {
            Ok(detached::read_exit(&self.folder))
        }
    }

    /// Runs a script as the role's user, and returns its output. If the role has no such script, it succeeds with empty
    /// output.
    fn run_script(
        &mut self,
        release: &Release,
        name: &str,
        limit: Duration,
        extra_variables: Variables,
    ) -> Result<String> {
        self.has_timed_out = false;
        self.last_exit_code = None;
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
        let mode = if is_shown {
            OutputMode::Logged
        } else {
            OutputMode::Captured
        };
        let shell = &mut self.shell;
        let started_at = Instant::now();
        shell.set_time_limit(limit);
        let run = |command: &mut _| shell.execute(name, command, mode);
        let ended = scripts::as_user(scripts::script_user(&self.folder, release), &mut command, run);

        let code = ended.as_ref().ok().and_then(|ended| ended.status.code());
        self.last_exit_code = code;
        self.has_timed_out = code == Some(TIMEOUT_EXIT_CODE) || (ended.is_err() && started_at.elapsed() >= limit);

        // The output may become the member's status, which reaches the server without passing a task's mask.
        let masked_values = secrets::values_to_mask(&self.folder);
        let mut ended = ended.map_err(|error| anyhow!(mask_text(format!("{error:#}"), &masked_values)))?;
        ended.stdout = mask_text(ended.stdout, &masked_values);
        ended.stderr = mask_text(ended.stderr, &masked_values);

        if code != Some(0) {
            let output = if ended.stderr.trim().is_empty() {
                &ended.stdout
            } else {
                &ended.stderr
            };
            // The last line of a Java stack trace explains nothing, so the error quotes the cause instead.
            if output.lines().any(cause::is_stack_frame) {
                ended.stderr = cause::find(&clean_lines(output)).unwrap_or_default();
            }
        }

        // If a script fails in the ordinary way and says what is wrong, its own message is enough, without its name and
        // exit code. `init.sh` is always named.
        let ordinary_code = if self.has_timed_out { TIMEOUT_EXIT_CODE } else { 1 };
        let is_never_safe = name == "safe.sh" && code == Some(NEVER_SAFE_EXIT_CODE);
        if (code == Some(ordinary_code) || is_never_safe)
            && name != "init.sh"
            && let Some(message) = ended.last_line()
        {
            bail!(message);
        }

        ended.into_result(name)
    }
}

/// Splits output into cleaned lines, without empty lines, Java stack frames and the notices of the JVM.
fn clean_lines(output: &str) -> Vec<String> {
    output
        .lines()
        .map(one_line)
        .filter(|line| !line.is_empty() && !cause::is_stack_frame(line) && !cause::is_jvm_notice(line))
        .collect()
}

impl member::Site for MemberSite {
    fn now(&self) -> Duration {
        self.started_at.elapsed()
    }

    fn sleep(&mut self, time: Duration) {
        std::thread::sleep(time);
    }

    fn say(&mut self, line: &str) {
        self.shell.log(line);
    }

    fn is_cancelled(&self) -> bool {
        self.order_folder
            .as_ref()
            .is_some_and(|order| machine::OrderFolder::new(&Machine, order.clone()).is_cancelled())
    }

    fn write(&mut self, record: &Record) -> Result<()> {
        self.folder.write_record(record)
    }

    /// Saves the verdict about the member's health, which the agent then reports to the server.
    fn conclude(&mut self, verdict: &Verdict) {
        if *verdict != self.folder.verdict()
            && let Err(error) = self.folder.write_verdict(verdict)
        {
            self.say(&format!("warning: {error:#}"));
        }
    }

    fn is_empty(&mut self) -> Result<bool> {
        self.folder.has_data().map(|has_data| !has_data)
    }

    fn has_init_script(&self, release: &Release) -> bool {
        self.folder.scripts(release).join("init.sh").exists()
    }

    fn init(&mut self, release: &Release, limit: Duration) -> Result<()> {
        self.say("running init.sh");
        self.run_script(release, "init.sh", limit, Vec::new())
            .and_then(|_| sync_file_system(&self.folder.storage()))
    }

    fn start(&mut self, release: &Release) -> Result<()> {
        self.has_logged_output = false;
        scripts::chown_folders(&self.folder, release)?;
        if let Some(redis) = self.read_redis_state(release)? {
            // This records the files as they are now, and arranges for Redis to load a restored snapshot.
            redis.before_start(self)?;
        }

        self.shell.set_time_limit(COMMAND_TIMEOUT);
        if unit::is_available(&self.folder) {
            unit::start(&mut self.shell, &self.folder, release)
        } else {
            detached::start(&self.folder, release)
        }
    }

    fn stop(&mut self) -> Result<()> {
        let current = self.folder.record()?.current;
        let stop_signal = current.as_ref().and_then(|release| release.stop_signal);
        let redis_release = current.filter(|release| redis::is_redis(&self.folder, release));
        let runs_redis = redis_release.is_some() && self.find_exit()?.is_none();
        if runs_redis && let Some(release) = redis_release {
            // A last check saves the replication position, and the built-in stack's `check.sh` also saves Redis's
            // users.
            let _ = self.check(&release);
            let queries_server = true;
            if let Ok(redis) = RedisState::read(&self.folder, queries_server) {
                // This sets aside a snapshot that was restored meanwhile, which Redis would overwrite as it exits.
                redis.before_stop(self)?;
            }
        }

        self.shell.set_time_limit(super::STOP_TIMEOUT + COMMAND_TIMEOUT);
        unit::stop(&mut self.shell, &self.folder)?;
        detached::stop(&self.folder, stop_signal)?;

        if runs_redis {
            self.save_redis_position(true);
        }
        Ok(())
    }

    /// Fails with the cause if `run.sh` is not running.
    fn process(&mut self) -> Result<()> {
        let Some(MemberExit { mut reason, end, output }) = self.find_exit()? else {
            return Ok(());
        };
        let lines = clean_lines(&mask_text(output, &secrets::values_to_mask(&self.folder)));
        // A daemon that gives up may exit with 0 too, but it logs why.
        let is_detached =
            matches!(end, Some(ScriptEnd::Code(0))) && !lines.iter().any(|line| cause::is_complaint(line));
        if is_detached && self.order_folder.is_some() {
            reason += ", but must stay in the foreground";
        }
        let Some(cause) = cause::find(&lines) else {
            bail!(reason);
        };

        if self.order_folder.is_some() && !self.has_logged_output {
            self.has_logged_output = true;
            self.say("last output of run.sh:");
            for line in &lines[lines.len().saturating_sub(QUOTED_LINES_MAX)..] {
                self.say(&format!("  {line}"));
            }
        }

        // SIGKILL leaves a program no time to log why it ends, so its output is not the cause.
        Err(if end.is_some_and(ScriptEnd::is_kill) {
            anyhow!(reason)
        } else {
            anyhow!("{reason}: {cause}")
        })
    }

    fn check(&mut self, release: &Release) -> Result<String> {
        let limit = release.check_timeout.unwrap_or(CHECK_TIMEOUT);
        let output = self.run_script(release, "check.sh", limit, Vec::new());
        self.has_passed_check = output.is_ok();

        if redis::is_redis(&self.folder, release) {
            self.save_redis_position(false);
        }
        Ok(one_line(output?.lines().next().unwrap_or_default()))
    }

    /// Fails if `safe.sh` says that the service cannot spare the member now.
    fn safe(&mut self, release: &Release, next: &Release) -> Result<()> {
        let mut variables = vec![("HEARSAY_NEXT_CONFIG".to_owned(), self.folder.config(next).into())];
        // Only an update, a patch or a reboot asks without the order of an operation. A script cannot tell that from
        // the absence of HEARSAY_OPERATION, which agents of 0.1.2 never set.
        if self.order_folder.is_none() {
            variables.push(("HEARSAY_MAINTENANCE".to_owned(), "1".into()));
        }

        let limit = SAFE_TIMEOUT.max(release.check_timeout.unwrap_or_default());
        self.run_script(release, "safe.sh", limit, variables).map(drop)
    }

    /// Fails if starting a Redis member could erase data.
    fn guard(&mut self, release: &Release) -> Result<()> {
        self.read_redis_state(release)?
            .map_or(Ok(()), |redis| redis.check_safe_to_start())
    }

    fn has_timed_out(&self) -> bool {
        self.has_timed_out
    }

    fn is_never_safe(&self) -> bool {
        self.last_exit_code == Some(NEVER_SAFE_EXIT_CODE)
    }

    fn host(&self) -> String {
        super::host_name()
    }

    fn findings(&self) -> Findings {
        Findings::parse(&std::env::var(repair::VARIABLE).unwrap_or_default())
    }

    fn report(&mut self, result: &str) -> Result<()> {
        let Some(order) = &self.order_folder else { return Ok(()) };
        std::fs::write(order.join(SURVEY_FILE), result).with_context(cannot("write in", order))
    }

    fn set_variable(&mut self, name: &str, value: &str) {
        self.variables.push((format!("HEARSAY_{name}"), value.into()));
    }

    fn rescue(&mut self, release: &Release, limit: Duration) -> Result<String> {
        rescue::create_folder_for_script(&self.folder, release)?;
        self.variables
            .push(("HEARSAY_RESCUE".to_owned(), self.folder.rescue().into()));
        self.script(Script::Rescue, release, limit)
    }

    fn send_rescued(&mut self, release: &Release) -> Result<Digest> {
        let order = self.order_folder.as_ref().context("only an operation can send files")?;
        rescue::send(&self.folder, release, order, &mut |line| self.shell.log(line))
    }

    fn receive_rescued(&mut self, release: &Release, archive: &Digest) -> Result<()> {
        self.say("restoring its storage from the rescued files");
        rescue::receive(&self.folder, release, archive, &mut |line| self.shell.log(line))
    }

    fn script(&mut self, script: Script, release: &Release, limit: Duration) -> Result<String> {
        let mut variables = Vec::new();
        if script == Script::Allow {
            let running = self
                .folder
                .record()?
                .current
                .map_or_default(|current| self.folder.config(&current));
            variables.push(("HEARSAY_RUNNING_CONFIG".to_owned(), running.into()));
        }

        let output = self.run_script(release, script.file(), limit, variables)?;
        let last_line = clean_lines(&output).pop().unwrap_or_default();
        if script == Script::Promote {
            self.report(&last_line)?;
        }
        Ok(last_line)
    }

    /// Begins a rotation of the secrets if `sides` has the old and the new release, and ends it if `sides` is `None`.
    fn rotate(&mut self, release: &Release, sides: Option<[&Release; 2]>) -> Result<()> {
        let phase = if sides.is_some() { "begin" } else { "end" };
        let mut variables = vec![("HEARSAY_ROTATION".to_owned(), phase.into())];
        for (side, release) in ["OLD", "NEW"].into_iter().zip(sides.into_iter().flatten()) {
            let secrets = secrets::read(&self.folder, release)?.into_iter();
            variables.extend(secrets.map(|(name, value)| (format!("HEARSAY_{side}_{name}"), value.into())));
        }

        self.run_script(release, Script::Rotate.file(), SAFE_TIMEOUT, variables)
            .map(drop)
    }

    /// Makes the member's systemd unit, if it has one, use this release at its next start.
    fn adopt(&mut self, release: &Release) -> Result<()> {
        if self.folder.state_file("environment").exists() {
            unit::write_environment(&self.folder, release)
        } else {
            Ok(())
        }
    }

    /// Moves the member's data into a separate folder within its storage.
    fn set_aside(&mut self) -> Result<()> {
        let storage = self.folder.storage();
        let names = list_names(&storage).with_context(cannot("read", &storage))?;
        let names: Vec<&str> = names.iter().map(String::as_str).filter(|name| is_data(name)).collect();

        if !names.is_empty() {
            let folder = redis::set_aside(&storage, &names).with_context(cannot("set aside the files in", &storage))?;
            self.say(&format!("its data is set aside in {}", folder.display()));
        }
        Ok(())
    }
}

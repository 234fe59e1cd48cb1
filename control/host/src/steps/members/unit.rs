//! Runs the `run.sh` of a service's member as a systemd unit, so that it is restarted after an exit and after a reboot.
//!
//! If an automatic restart could erase data, the unit gets a *guard*: a drop-in that lets Hearsay refuse each start.

use std::fs::{self, File};
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use hearsay_control::services::member::Release;
use hearsay_control::services::{Script, StopSignal};
use rustix::process::geteuid;

use super::detached::ScriptEnd;
use super::folder::MemberFolder;
use super::site::MemberExit;
use super::{GUARD_VERB, STOP_TIMEOUT, redis, scripts, system_signal};
use crate::steps::cannot;
use crate::steps::component::{create_folder, delete, list_names};
use crate::steps::shell::{Shell, tool_command};

const UNIT_FOLDER: &str = "/etc/systemd/system";
const GUARD_FILE: &str = "hearsay-guard.conf";

/// The value of `ExecMainCode` after an exit that no signal caused.
const CLD_EXITED: &str = "1";

/// Returns whether members run as systemd units on this host. That needs systemd and root, and the agents of
/// `hearsay demo` never do it.
pub(super) fn is_available(folder: &MemberFolder) -> bool {
    !folder.is_in_demo() && geteuid().is_root() && Path::new("/run/systemd/system").is_dir()
}

/// Returns the name of a member's unit. The name of a role contains no `-`, so no two members get the same unit name.
pub(super) fn unit_name(folder: &MemberFolder) -> String {
    format!("hearsay-service-{}-{}.service", folder.service(), folder.role())
}

/// Returns the id of the unit's present run, if it has one. It is read from systemd's runtime files, since starting
/// `systemctl` each second would cost too much.
pub(super) fn invocation(folder: &MemberFolder) -> Option<PathBuf> {
    fs::read_link(format!("/run/systemd/units/invocation:{}", unit_name(folder))).ok()
}

/// Returns the path of a member's unit file.
fn unit_path(folder: &MemberFolder) -> PathBuf {
    Path::new(UNIT_FOLDER).join(unit_name(folder))
}

fn systemctl(shell: &mut Shell, arguments: &[&str]) -> Result<String> {
    shell.capture(
        &format!("systemctl {}", arguments.join(" ")),
        tool_command("systemctl", &["--no-ask-password"]).args(arguments),
    )
}

fn write_synced(path: &Path, mode: u32, content: &str) -> Result<()> {
    let file = File::options()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(mode)
        .open(path);
    file.and_then(|mut file| file.write_all(content.as_bytes()).and_then(|()| file.sync_all()))
        .with_context(cannot("write", path))
}

/// Writes the member's environment file, which systemd reads at each start.
pub(super) fn write_environment(folder: &MemberFolder, release: &Release) -> Result<()> {
    let variables = scripts::variables(folder, release)?;
    let path = folder.state_file("environment");
    let lines = variables
        .iter()
        .map(|(name, value)| format!("{name}={}\n", quote(&value.to_string_lossy())));

    let draft = path.with_extension("new");
    write_synced(&draft, 0o600, &lines.collect::<String>())?;
    fs::rename(&draft, &path)
        .and_then(|()| hearsay_base::atomic::sync_folder(&folder.state_file("")))
        .with_context(cannot("write", &path))
}

/// Writes the member's unit, and enables and starts it.
pub(super) fn start(shell: &mut Shell, folder: &MemberFolder, release: &Release) -> Result<()> {
    write_environment(folder, release)?;
    write_synced(&unit_path(folder), 0o644, &unit_file_content(folder, release))?;
    if needs_guard(folder, release) {
        write_guard(folder)?;
    }

    // Enabling a unit also loads its file, so no `daemon-reload` is needed.
    systemctl(shell, &["enable", "--now", &unit_name(folder)]).map(drop)
}

fn drop_in_folder(folder: &MemberFolder) -> PathBuf {
    unit_path(folder).with_added_extension("d")
}

/// Returns whether a member's unit needs the guard.
///
/// Redis and ZooKeeper need it, because they start even if their storage is empty, and may then erase the data of other
/// members. Other software does not get it by default, because its storage may be meant to be lost. A stack with
/// promotions needs it, because a primary must not restart while another member takes over. A stack can also ask for it
/// with a `guard.sh`.
fn needs_guard(folder: &MemberFolder, release: &Release) -> bool {
    let stack_folder = folder.archive(&release.stack);
    let promotes = list_names(&stack_folder)
        .unwrap_or_default()
        .iter()
        .any(|role| stack_folder.join(role).join("promote.sh").exists());
    let is_redis_or_zookeeper = redis::is_redis(folder, release) || folder.config(release).join("zoo.cfg").exists();
    promotes || is_redis_or_zookeeper || release.scripts.contains(&Script::Guard)
}

/// Writes the drop-in that runs `hearsay step guard-member` as root before each start. Only the exit code 1 refuses the
/// start, so the member still starts if the program is gone, or too old to know this step.
fn write_guard(folder: &MemberFolder) -> Result<()> {
    let program = std::env::current_exe().context("cannot find this program")?;
    // The paths are escaped for a unit file. Linux appends " (deleted)" to the path of a program that was replaced.
    let [program, member] = [&*program, folder.path()].map(|path| {
        let path = path.display().to_string().replace('\\', r"\\").replace('"', "\\\"");
        path.trim_end_matches(" (deleted)")
            .replace('%', "%%")
            .replace('$', "$$")
    });

    // `env -i` drops the role's variables, which must not reach a process that runs as root.
    let variables = r#"PATH=/usr/local/bin:/usr/bin:/bin HEARSAY_HOST="$$HEARSAY_HOST""#;
    let script = format!(r#"/usr/bin/env -i {variables} "$$0" step {GUARD_VERB} "$$1"; [ $$? != 1 ]"#);
    let content = format!("[Service]\nExecStartPre=+/bin/sh -c '{script}' \"{program}\" \"{member}\"\n");

    create_folder(&drop_in_folder(folder), 0o755)?;
    write_synced(&drop_in_folder(folder).join(GUARD_FILE), 0o644, &content)
}

/// Quotes a value of an `EnvironmentFile`.
fn quote(value: &str) -> String {
    let escape = |character: char| {
        "\"\\`$"
            .contains(character)
            .then_some('\\')
            .into_iter()
            .chain([character])
    };
    format!("\"{}\"", value.chars().flat_map(escape).collect::<String>())
}

/// Returns the content of a member's unit file.
fn unit_file_content(folder: &MemberFolder, release: &Release) -> String {
    let path = |path: PathBuf| path.display().to_string().replace('%', "%%");
    let service = folder.service();
    let role = folder.role();
    let environment = path(folder.state_file("environment"));
    let storage = path(folder.storage());
    let stop_seconds = STOP_TIMEOUT.as_secs();
    let user = scripts::script_user(folder, release).map(|user| format!("User={user}\n"));
    let user = user.unwrap_or_default();
    let stop_lines = release.stop_signal.map_or_default(stop_signal_lines);

    format!(
        r#"# Hearsay writes this file at each start: put changes into a drop-in (`systemctl edit`).
[Unit]
Description=Hearsay service {service}, role {role}
Wants=network-online.target
After=network-online.target
RequiresMountsFor="{storage}"
StartLimitIntervalSec=0

[Service]
{user}EnvironmentFile={environment}
ExecStart=/bin/sh -c 'cd "$$HEARSAY_STACK/$$HEARSAY_ROLE" && exec ./run.sh'
SyslogIdentifier={service}-{role}
Restart=always
RestartSec=3
TimeoutStopSec={stop_seconds}
SuccessExitStatus=143
{stop_lines}LimitNOFILE=131072

[Install]
WantedBy=multi-user.target
"#
    )
}

/// Returns the lines of a unit file that send a role's stop signal to the main process alone. Its children may take
/// the signal for something else, as those of PostgreSQL take SIGINT for the cancellation of a query.
fn stop_signal_lines(signal: StopSignal) -> String {
    let name = signal.name();
    // A shell or a Java program that ends because of a signal exits with 128 plus the signal's number.
    let code = 128 + system_signal(signal).as_raw();
    format!("KillMode=mixed\nKillSignal={name}\nSuccessExitStatus={code} {name}\n")
}

/// Stops the member's unit and deletes its files, if it has a unit.
pub(super) fn stop(shell: &mut Shell, folder: &MemberFolder) -> Result<()> {
    if !is_available(folder) || fs::symlink_metadata(unit_path(folder)).is_err() {
        return Ok(());
    }

    systemctl(shell, &["disable", "--now", &unit_name(folder)])?;
    // This command fails unless the unit is in the failed state, so its error is ignored.
    let _ = systemctl(shell, &["reset-failed", &unit_name(folder)]);

    delete(&unit_path(folder))?;
    delete(&drop_in_folder(folder).join(GUARD_FILE))?;
    // The folder stays if the administrator has put other drop-ins into it.
    let _ = fs::remove_dir(drop_in_folder(folder));
    delete(&folder.state_file("environment"))?;
    systemctl(shell, &["daemon-reload"]).map(drop)
}

/// Returns why `run.sh` is not running, with its last output, or `None` if it is running.
pub(super) fn find_exit(shell: &mut Shell, folder: &MemberFolder) -> Result<Option<MemberExit>> {
    let unit = unit_name(folder);
    let properties = "--property=ActiveState,SubState,ExecMainCode,ExecMainStatus,ExecStartPre,InvocationID";
    let shown = systemctl(shell, &["show", properties, &unit])?;
    let field = |key: &str| {
        shown
            .lines()
            .find_map(|line| line.strip_prefix(key))
            .unwrap_or_default()
    };

    if field("ActiveState=") == "active" {
        return Ok(None);
    }
    if field("SubState=") != "auto-restart" {
        return Ok(Some(MemberExit {
            reason: format!("{unit} is {}", field("ActiveState=")),
            end: None,
            output: String::new(),
        }));
    }

    let status = field("ExecMainStatus=").parse().unwrap_or_default();
    // If the guard has refused the start, `run.sh` has not run and so has no exit status.
    let end = if field("ExecStartPre=").contains("status=1") {
        None
    } else if field("ExecMainCode=") == CLD_EXITED {
        Some(ScriptEnd::Code(status))
    } else {
        Some(ScriptEnd::Signal(status))
    };
    let reason = end.map_or_else(|| "its restart is refused".to_owned(), |end| end.to_string());

    let invocation_filter = format!("_SYSTEMD_INVOCATION_ID={}", field("InvocationID="));
    let output = shell.capture(
        "journalctl",
        &mut tool_command(
            "journalctl",
            &["--quiet", "--output=cat", "--lines=150", &invocation_filter],
        ),
    );
    Ok(Some(MemberExit { reason, end, output: output.unwrap_or_default() }))
}

//! Short forms of common jobs, such as `{"command":"restart","service":"nginx","on":"h1"}`.
//!
//! A request or a job file may contain one of these commands instead of stages.

use serde::Deserialize;

use super::action::{Action, Exec, File, Reboot};
use super::job::{NewJob, NewStage};
use super::select::Select;
#[cfg(feature = "schema")]
use crate::schema::merge_variants;

/// A shell script that upgrades the packages named in its arguments. It asks no questions, and keeps configuration
/// files that were changed.
const UPDATE_SCRIPT: &str = "if command -v apt-get >/dev/null; then
    export DEBIAN_FRONTEND=noninteractive
    apt-get update && apt-get install --yes --only-upgrade -o Dpkg::Options::=--force-confold -- \"$@\"
else
    dnf upgrade --assumeyes -- \"$@\"
fi";

/// A shell script that sends SIGTERM to all processes with the name in its argument, except itself and its parent, the
/// runner of the task. It does not need procps.
///
/// Linux keeps only 15 bytes of a process name (proc_pid_comm(5)). A longer name is therefore looked for among the
/// arguments and in the program's path. The first word that begins with those 15 bytes decides; for a script, that word
/// follows the interpreter.
const KILL_SCRIPT: &str = r#"name=$1 found= failed= LC_ALL=C
is_named() {
    { IFS= read -r short <"$1/comm"; } 2>/dev/null || return 1
    [ "$short" = "$name" ] && return
    [ ${#short} = 15 ] || return 1
    case $name in "$short"*) ;; *) return 1 ;; esac
    { tr '\0' '\n' <"$1/cmdline"; readlink "$1/exe"; } 2>/dev/null | {
        while IFS= read -r word; do
            word=${word% (deleted)}
            case ${word##*/} in "$name") exit 0 ;; "$short"*) exit 1 ;; esac
        done
        exit 1
    }
}
for process in /proc/[0-9]*; do
    pid=${process#/proc/}
    [ "$pid" != $$ ] && [ "$pid" != "$PPID" ] && is_named "$process" || continue
    if error=$(kill "$pid" 2>&1); then
        found=1
    elif [ -d "$process" ]; then
        printf 'cannot end process %s: %s\n' "$pid" "$error" >&2
        failed=1
    fi
done
[ -n "$found$failed" ] || printf 'no process is named %s\n' "$name" >&2
[ -n "$found" ] && [ -z "$failed" ]"#;

/// A command for some hosts. Each command becomes a job with one stage.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(transform = merge_variants, extend("additionalProperties" = false)))]
#[serde(tag = "command", rename_all = "lowercase", deny_unknown_fields)]
pub enum Command {
    /// Starts a systemd service.
    Start {
        /// The hosts.
        on: Select,
        /// Name of the service.
        service: String,
    },
    /// Stops a systemd service.
    Stop {
        /// The hosts.
        on: Select,
        /// Name of the service.
        service: String,
    },
    /// Restarts a systemd service.
    Restart {
        /// The hosts.
        on: Select,
        /// Name of the service.
        service: String,
    },
    /// Sends SIGTERM to processes.
    Kill {
        /// The hosts.
        on: Select,
        /// The exact name of the processes, which is no pattern, or a single process id. The task fails if nothing
        /// matches.
        process: String,
    },
    /// Upgrades a package with `apt-get` or `dnf`, if it is installed.
    Update {
        /// The hosts.
        on: Select,
        /// Name of the package.
        package: String,
    },
    /// Writes a file of settings.
    Configure {
        /// The hosts.
        on: Select,
        /// The file.
        file: File,
    },
    /// Restarts machines.
    Reboot {
        /// The hosts.
        on: Select,
    },
}

impl From<Command> for NewJob {
    fn from(command: Command) -> Self {
        let systemctl = |verb: &str, on, service: String| {
            (
                format!("{verb} {service}"),
                on,
                exec_action(&["systemctl", verb, "--", &service]),
            )
        };

        let mut exclusive = None;
        let (name, on, action) = match command {
            Command::Start { on, service } => systemctl("start", on, service),
            Command::Stop { on, service } => systemctl("stop", on, service),
            Command::Restart { on, service } => systemctl("restart", on, service),
            Command::Kill { on, process } => {
                // Only numbers from 2 count as process ids. `kill 0` would signal the task's runner itself.
                let action = match process.parse::<i32>() {
                    // This uses the shell's built-in `kill`, because the program of that name belongs to procps, which
                    // may be missing.
                    Ok(number @ 2..) => exec_action(&["sh", "-c", "kill \"$1\"", "kill", &number.to_string()]),
                    _ => exec_action(&["sh", "-c", KILL_SCRIPT, "kill", &process]),
                };
                (format!("kill {process}"), on, action)
            }
            Command::Update { on, package } => {
                // An exclusive job waits for earlier exclusive jobs on its hosts. With `None`, the actions decide.
                exclusive = Some(true);
                (
                    format!("update {package}"),
                    on,
                    exec_action(&["sh", "-c", UPDATE_SCRIPT, "update", &package]),
                )
            }
            Command::Configure { on, file } => (format!("configure {}", file.to), on, Action::File(file)),
            Command::Reboot { on } => ("reboot".to_owned(), on, Action::Reboot(Reboot::default())),
        };

        Self {
            name: name.chars().take(60).collect(),
            description: String::new(),
            exclusive,
            keep_going: false,
            stage: vec![NewStage::new(on, action)],
        }
    }
}

fn exec_action(command: &[&str]) -> Action {
    Action::Exec(Exec {
        command: command.iter().map(|&part| part.to_owned()).collect(),
        env_file: None,
    })
}

//! Short forms of usual jobs: `{"command":"restart","service":"nginx","on":"h1"}`.

use serde::Deserialize;

use super::action::{Action, Exec, File, Reboot};
use super::job::{NewJob, NewStage};
use super::select::Select;

/// Upgrades the packages that follow. It asks nobody, and keeps changed configuration.
const UPDATE: &str = "if command -v apt-get >/dev/null; then
    export DEBIAN_FRONTEND=noninteractive
    apt-get update && apt-get install --yes --only-upgrade -o Dpkg::Options::=--force-confold -- \"$@\"
else
    dnf upgrade --assumeyes -- \"$@\"
fi";

/// Sends SIGTERM to the processes with the name that follows, except itself and its runner. It needs no procps.
///
/// Linux keeps 15 bytes of a name (proc_pid_comm(5)). The rest is in the path of the program, or among the arguments:
/// in the first one that begins alike, which for a script follows its interpreter.
const KILL: &str = r#"name=$1 found= failed= LC_ALL=C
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

/// A command for some hosts. Each one becomes a job with one stage.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(tag = "command", rename_all = "lowercase", deny_unknown_fields)]
pub enum Command {
    /// Starts a service of systemd.
    Start {
        /// The hosts.
        on: Select,
        /// Name of the service.
        service: String,
    },
    /// Stops a service of systemd.
    Stop {
        /// The hosts.
        on: Select,
        /// Name of the service.
        service: String,
    },
    /// Restarts a service of systemd.
    Restart {
        /// The hosts.
        on: Select,
        /// Name of the service.
        service: String,
    },
    /// Ends processes.
    Kill {
        /// The hosts.
        on: Select,
        /// Name of the processes, or the number of one.
        process: String,
    },
    /// Upgrades a package, if it is installed.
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
            (format!("{verb} {service}"), on, exec(&["systemctl", verb, "--", &service]))
        };
        let mut exclusive = None;
        let (name, on, action) = match command {
            Command::Start { on, service } => systemctl("start", on, service),
            Command::Stop { on, service } => systemctl("stop", on, service),
            Command::Restart { on, service } => systemctl("restart", on, service),
            Command::Kill { on, process } => {
                // 0 would be the runner itself.
                let action = match process.parse::<i32>() {
                    // The program `kill` belongs to procps, so this is that of the shell.
                    Ok(number @ 2..) => exec(&["sh", "-c", "kill \"$1\"", "kill", &number.to_string()]),
                    _ => exec(&["sh", "-c", KILL, "kill", &process]),
                };
                (format!("kill {process}"), on, action)
            }
            Command::Update { on, package } => {
                exclusive = Some(true);
                (format!("update {package}"), on, exec(&["sh", "-c", UPDATE, "update", &package]))
            }
            Command::Configure { on, file } => (format!("configure {}", file.to), on, Action::File(file)),
            Command::Reboot { on } => ("reboot".to_owned(), on, Action::Reboot(Reboot {})),
        };
        Self { name: name.chars().take(60).collect(), exclusive, stage: vec![NewStage::new(on, action)] }
    }
}

fn exec(command: &[&str]) -> Action {
    Action::Exec(Exec { command: command.iter().map(|&part| part.to_owned()).collect(), env_file: None })
}

//! Switches the remote shell of a host that is reached by SSH to root, if the SSH user's own rights do not suffice for
//! a task. `sudo.sh` is the part that runs on the remote machine.

use anyhow::anyhow;
use hearsay_control::model::text;

use super::RemoteMachine;
use super::connection::SshConnection;
use super::shell::assign;
use crate::task::{Task, TaskStop};

/// The most bytes of sudo's message that are quoted in an error.
const SUDO_MESSAGE_BYTES_MAX: usize = 200;

/// An operation of a script that may need root's rights.
#[derive(Clone, Copy)]
pub(super) enum PrivilegedOperation<'a> {
    /// Running a command as this user.
    RunAs(&'a str),
    /// Reading this file.
    Read(&'a str),
    /// Replacing the file `to`. `owner` may be empty.
    Write {
        to: &'a str,
        owner: &'a str,
    },
    Reboot,
}

impl PrivilegedOperation<'_> {
    /// Replaces the connection's shell with a root shell, if the operation needs one.
    ///
    /// If sudo refuses, the reason is returned as `Some`, because the SSH user may still succeed, for example if the
    /// file is correct already. A refusal is an error only for running a command as another user.
    pub(super) fn elevate_if_needed(
        self,
        connection: &mut SshConnection,
        remote: &RemoteMachine,
        task: &mut Task<'_>,
    ) -> Result<Option<String>, TaskStop> {
        // Each condition is a command for `sudo.sh` that succeeds if root is needed.
        let (variables, condition) = match self {
            Self::RunAs(user) => (assign("user", user), "other_user"),
            Self::Read(path) => (assign("path", path), "unreadable"),
            Self::Write { to, owner } => (assign("to", to) + &assign("owner", owner), "unwritable"),
            Self::Reboot => (String::new(), "true"),
        };

        let token = &connection.token;
        let destination = &remote.destination;
        // Nothing else may be sent before the report, because the old shell reads ahead and would take the root shell's
        // input.
        connection.send_script(format!(
            "token={token}\n{variables}{}become_root {condition}\n",
            include_str!("sudo.sh")
        ));
        let failure = format!("cannot become root on {destination}");
        let (output, report) = connection.await_report(&failure, Some(task))?;

        match report.as_str() {
            "root" => connection.set_up_shell(&failure, Some(task)).map(|()| None),
            "refused" => {
                let last_line = output.trim().lines().next_back().unwrap_or("sudo fails");
                let message = text::clean(last_line, SUDO_MESSAGE_BYTES_MAX);
                let reason = format!("{failure} ({message}): let that login run `sudo sh` without a password");
                if matches!(self, Self::RunAs(_)) {
                    Err(anyhow!(reason).into())
                } else {
                    Ok(Some(reason))
                }
            }
            _ => Ok(None),
        }
    }
}

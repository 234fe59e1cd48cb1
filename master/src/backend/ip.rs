//! Runs the program `ip`, with which the backends create and remove the veth pairs that carry the nodes' traffic.

use std::io;
use std::process::{Output, Stdio};

use tokio::process::Command;

use super::BackendError;

/// Runs `ip` with these arguments and returns its output.
///
/// # Errors
/// If `ip` fails or is not installed. The error includes the text that `ip` printed.
pub async fn ip(arguments: &[&str]) -> Result<String, BackendError> {
    let what = || format!("ip {}", arguments.join(" "));
    match run_ip(arguments).await {
        Ok(output) if output.status.success() => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        Ok(output) => {
            let stderr = String::from_utf8_lossy(&output.stderr).trim().to_owned();
            let hint = if stderr.contains("not permitted") {
                " (this needs root)"
            } else {
                ""
            };
            Err(BackendError::new(what(), format!("{stderr}{hint}")))
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => Err(BackendError::new(
            what(),
            "ip is not installed (on Debian: apt-get install iproute2)",
        )),
        Err(error) => Err(BackendError::new(what(), error)),
    }
}

async fn run_ip(arguments: &[&str]) -> io::Result<Output> {
    let mut command = Command::new("ip");
    // A process group of its own protects `ip` from a Ctrl-C in the terminal. It is killed if the caller stops waiting
    // for it.
    command
        .args(arguments)
        .stdin(Stdio::null())
        .process_group(0)
        .kill_on_drop(true);
    command.output().await
}

/// Returns true if the program `ip` is installed.
pub(crate) async fn is_installed() -> bool {
    run_ip(&["-V"]).await.is_ok_and(|output| output.status.success())
}

/// Returns true if a network interface of this name exists.
#[must_use]
pub(crate) fn link_exists(name: &str) -> bool {
    std::path::Path::new("/sys/class/net").join(name).exists()
}

/// The interface group that marks the interfaces that this program created. No other interfaces are removed.
///
/// The group is set by the command that creates the interface. An alias would need a second command, so a master that
/// was killed between the two would leave an unmarked interface behind.
const INTERFACE_GROUP: &str = "18515";

/// Returns true if an interface of this name exists and was created by this program, according to its group.
fn is_ours(name: &str) -> bool {
    std::fs::read_to_string(format!("/sys/class/net/{name}/netdev_group"))
        .is_ok_and(|group| group.trim() == INTERFACE_GROUP)
}

/// Creates a pair of connected interfaces (veth), and brings both up. One end serves as the parent of macvlan
/// interfaces, whose traffic to the host then arrives at the other end.
///
/// # Errors
/// [`BackendError`] if an interface with one of the names exists already, or if `ip` fails.
pub(crate) async fn make_pair(one: &str, other: &str) -> Result<(), BackendError> {
    for name in [one, other] {
        if link_exists(name) {
            let why =
                "one exists already that this program did not make: rename it, or give another --instance or --parent";
            return Err(BackendError::new(format!("make the network interface {name}"), why));
        }
    }

    add_veth_pair(one, other).await?;
    ip(&["link", "set", one, "up"]).await?;
    ip(&["link", "set", other, "up"]).await?;
    Ok(())
}

/// Creates a veth pair in this program's interface group, without bringing it up.
async fn add_veth_pair(one: &str, other: &str) -> Result<String, BackendError> {
    ip(&[
        "link",
        "add",
        one,
        "group",
        INTERFACE_GROUP,
        "type",
        "veth",
        "peer",
        "name",
        other,
        "group",
        INTERFACE_GROUP,
    ])
    .await
}

/// Removes a network interface that [`make_pair`] created, and returns true. Returns false and removes nothing if the
/// interface does not exist or was created by someone else.
///
/// # Errors
/// [`BackendError`] if `ip` fails.
pub(crate) async fn remove_link(name: &str) -> Result<bool, BackendError> {
    if !is_ours(name) {
        return Ok(false);
    }
    ip(&["link", "del", name]).await?;
    Ok(true)
}

#[cfg(test)]
mod tests {
    use hearsay_testing::{need, require};

    use super::*;

    #[tokio::test]
    async fn an_interface_that_somebody_else_made_stays() {
        if !require(&[need::INTERFACES]) {
            return;
        }

        let one = format!("hst{}a", std::process::id());
        let other = format!("hst{}b", std::process::id());
        ip(&["link", "add", &one, "type", "veth", "peer", "name", &other])
            .await
            .unwrap();

        assert!(!remove_link(&one).await.unwrap(), "it is not ours");
        assert!(link_exists(&one));
        let error = make_pair(&one, &other).await.unwrap_err().to_string();
        assert!(error.contains(&one) && error.contains("--instance"), "{error}");
        ip(&["link", "del", &one]).await.unwrap();

        // Only the first step of `make_pair` runs, as if the master had been killed after that step.
        add_veth_pair(&one, &other).await.unwrap();
        assert!(remove_link(&other).await.unwrap(), "it is ours, at either end");
        assert!(!link_exists(&one));
    }
}

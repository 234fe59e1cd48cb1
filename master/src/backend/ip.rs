//! Runs the program `ip`, which manages links, addresses and namespaces.

use std::io;
use std::process::{Output, Stdio};

use tokio::process::Command;

use super::BackendError;

/// Runs `ip` with these arguments and returns its output.
///
/// # Errors
/// If it fails or is not installed, with its error text.
pub async fn ip(arguments: &[&str]) -> Result<String, BackendError> {
    let what = || format!("ip {}", arguments.join(" "));
    match output(arguments).await {
        Ok(output) if output.status.success() => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        Ok(output) => {
            let said = String::from_utf8_lossy(&output.stderr).trim().to_owned();
            let hint = if said.contains("not permitted") { " (this needs root)" } else { "" };
            Err(BackendError::new(what(), format!("{said}{hint}")))
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            Err(BackendError::new(what(), "ip is not installed (on Debian: apt-get install iproute2)"))
        }
        Err(error) => Err(BackendError::new(what(), error)),
    }
}

async fn output(arguments: &[&str]) -> io::Result<Output> {
    let mut command = Command::new("ip");
    // The process group of its own protects it from a Ctrl-C. If the caller stops waiting, it is killed.
    command.args(arguments).stdin(Stdio::null()).process_group(0).kill_on_drop(true);
    command.output().await
}

/// Returns true if the program `ip` is installed.
pub async fn is_installed() -> bool {
    output(&["-V"]).await.is_ok_and(|output| output.status.success())
}

/// Returns true if a network interface of this name exists.
#[must_use]
pub fn link_exists(name: &str) -> bool {
    std::path::Path::new("/sys/class/net").join(name).exists()
}

/// Group of the interfaces that this program made. No others are removed. An interface has its group from the
/// beginning; an alias would follow later, and a master that is killed in between would leave a stranger.
const GROUP: &str = "18515";

/// Returns true if an interface of this name exists and is in the group.
fn is_ours(name: &str) -> bool {
    std::fs::read_to_string(format!("/sys/class/net/{name}/netdev_group")).is_ok_and(|group| group.trim() == GROUP)
}

/// Makes a pair of connected interfaces (veth), both up. One end is the parent of macvlan interfaces; their traffic
/// to the host arrives at the other.
///
/// # Errors
/// [`BackendError`].
pub async fn make_pair(one: &str, other: &str) -> Result<(), BackendError> {
    for name in [one, other] {
        if link_exists(name) {
            let why =
                "one exists already that this program did not make: rename it, or give another --instance or --parent";
            return Err(BackendError::new(format!("make the network interface {name}"), why));
        }
    }
    add_pair(one, other).await?;
    ip(&["link", "set", one, "up"]).await?;
    ip(&["link", "set", other, "up"]).await?;
    Ok(())
}

async fn add_pair(one: &str, other: &str) -> Result<String, BackendError> {
    ip(&["link", "add", one, "group", GROUP, "type", "veth", "peer", "name", other, "group", GROUP]).await
}

/// Removes a network interface that [`make_pair`] made. Returns true if it existed. Other interfaces stay.
///
/// # Errors
/// [`BackendError`].
pub async fn remove_link(name: &str) -> Result<bool, BackendError> {
    if !is_ours(name) {
        return Ok(false);
    }
    ip(&["link", "del", name]).await?;
    Ok(true)
}

#[cfg(test)]
mod tests {
    use test_support::{need, require};

    use super::*;

    #[tokio::test]
    async fn an_interface_that_somebody_else_made_stays() {
        if !require(&[need::INTERFACES]) {
            return;
        }
        let (one, other) = (format!("hst{}a", std::process::id()), format!("hst{}b", std::process::id()));
        ip(&["link", "add", &one, "type", "veth", "peer", "name", &other]).await.unwrap();
        assert!(!remove_link(&one).await.unwrap(), "it is not ours");
        assert!(link_exists(&one));
        let error = make_pair(&one, &other).await.unwrap_err().to_string();
        assert!(error.contains(&one) && error.contains("--instance"), "{error}");
        ip(&["link", "del", &one]).await.unwrap();

        // The first step alone, as if the master had been killed after it.
        add_pair(&one, &other).await.unwrap();
        assert!(remove_link(&other).await.unwrap(), "it is ours, at either end");
        assert!(!link_exists(&one));
    }
}

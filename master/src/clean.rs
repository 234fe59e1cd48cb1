//! Finds and removes the processes, namespaces, containers and networks that a killed master left behind. This happens
//! before an experiment starts its nodes, and for `gossip-master clean`.

use crate::backend::process::StateFolder;
use crate::backend::{BackendError, Instance, docker, ip, netns};

/// A list of what was removed, as phrases such as `3 node processes`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Leftovers(pub Vec<String>);

impl Leftovers {
    /// Adds a phrase for `count` things, unless `count` is zero. `what` is their name in the singular.
    pub fn add(&mut self, count: usize, what: &str) {
        match count {
            0 => {}
            1 => self.0.push(format!("1 {what}")),
            _ if what.ends_with('s') => self.0.push(format!("{count} {what}es")),
            _ => self.0.push(format!("{count} {what}s")),
        }
    }
}

impl std::fmt::Display for Leftovers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if self.0.is_empty() {
            f.write_str("nothing")
        } else {
            f.write_str(&self.0.join(", "))
        }
    }
}

/// Removes the leftovers of all backends. `state` holds the instance's lock, which proves that no other master with
/// this instance name is running.
///
/// Processes and namespaces are removed first, because they do not depend on a container engine. Containers follow, if
/// an engine answers.
///
/// # Errors
/// If something cannot be removed. The cleanup stops at the first failure.
pub(crate) async fn sweep(instance: &Instance, state: &StateFolder) -> Result<Leftovers, BackendError> {
    let mut found = Leftovers::default();
    found.add(state.sweep()?, "node process");
    netns::sweep(instance, &mut found).await?;
    docker::sweep(instance, &mut found).await?;

    // Each `PARENT` names one end of a veth pair. Removing one end removes both.
    for parent in [docker::PARENT, crate::reflector::standalone::PARENT] {
        let is_removed = ip::remove_link(&instance.interface(parent)).await?;
        found.add(usize::from(is_removed), "pair of network interfaces");
    }

    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_found_is_said_in_words() {
        let mut found = Leftovers::default();
        assert_eq!(found.to_string(), "nothing");
        found.add(0, "container");
        found.add(1, "network");
        found.add(3, "node process");
        assert_eq!(found.to_string(), "1 network, 3 node processes");
    }
}

//! The facts by which a server of release 0.1.4 judges what an agent can do. Without them, a server that has been
//! rolled back to that release would refuse most work for this host. Later servers read only the agent's version.

use serde_json::{Value, json};

/// Returns the levels of an agent that runs on the host itself.
pub(crate) fn of_own_host() -> Value {
    json!({
        "options": 2,
        "files": 1,
        "stdout_only": 1,
        "steps": 1,
        "updates": 3,
        "stacks": 1,
        "stack_format": 3,
        "compares": true,
        "membership": true,
    })
}

/// Returns the levels of an agent that reaches the host by SSH.
#[cfg(feature = "ssh")]
pub(crate) fn of_ssh_host() -> Value {
    json!({ "options": 2, "ssh_put": 1 })
}

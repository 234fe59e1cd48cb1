//! Lets a test skip itself if the machine lacks a program or privilege that it needs beyond Linux, Rust and a C
//! compiler.
//!
//! A need is probed with the system's own programs. An error of the program under test is never a reason to skip.

use std::io::Write as _;
use std::process::{Command, Stdio};

/// A program or privilege that a machine may lack.
#[derive(Clone, Copy, Debug)]
pub struct Need {
    /// The description, which completes the sentence "The test needs …".
    what: &'static str,
    /// A line of `sh` that succeeds if the need is met, and leaves nothing behind.
    probe: &'static str,
}

/// Debian's package managers, in versions that know `DPKG_ROOT`.
pub const APT: Need = Need {
    what: "apt, and dpkg 1.21.10 or later",
    probe: "command -v apt-get && dpkg --compare-versions $(dpkg-query -Wf '${Version}' dpkg) ge 1.21.10",
};
/// The Chromium browser.
pub const CHROMIUM: Need = Need { what: "chromium", probe: "command -v chromium" };
/// A `curl` that has the option `--json`.
pub const CURL: Need = Need {
    what: "curl 7.82 or later",
    probe: "curl --help all | grep -e --json",
};
/// The command `docker`, with or without a running Docker engine.
pub const DOCKER_CLIENT: Need = Need {
    what: "the command docker",
    probe: "docker context ls",
};
/// A Docker engine that the current user may use.
pub const DOCKER_ENGINE: Need = Need { what: "a Docker engine", probe: "docker version" };
/// `git`, and a repository around the package.
pub const GIT_CHECKOUT: Need = Need {
    what: "git and a checkout",
    probe: "git rev-parse HEAD",
};
/// A kernel with IPv6.
pub const IPV6: Need = Need { what: "IPv6", probe: "test -e /proc/net/if_inet6" };
/// OpenSSL's command line.
pub const OPENSSL: Need = Need {
    what: "OpenSSL 3",
    probe: "openssl version | grep -q '^OpenSSL [3-9]'",
};
/// PostgreSQL's server and client, where Debian installs them.
pub const POSTGRES: Need = Need {
    what: "PostgreSQL 14 or later (apt-get install postgresql)",
    probe: "command -v psql && ls /usr/lib/postgresql/*/bin/postgres | grep -E '/(1[4-9]|[2-9][0-9])/'",
};
/// The Python 3 interpreter.
pub const PYTHON: Need = Need { what: "python3", probe: "python3 --version" };
/// Redis's client, and its server under the name that needs no package with a daemon.
pub const REDIS: Need = Need {
    what: "Redis (apt-get install redis-tools)",
    probe: "test -x /usr/bin/redis-cli && test -x /usr/bin/redis-check-rdb",
};
/// HashiCorp's program `serf`.
pub const SERF: Need = Need {
    what: "serf (apt-get install serf)",
    probe: "command -v serf",
};
/// Serf's client for Python.
pub const SERFCLIENT: Need = Need {
    what: "python3 with serfclient (pip install serfclient)",
    probe: "python3 -c 'import serfclient'",
};
/// ZooKeeper, where Debian installs it.
pub const ZOOKEEPER: Need = Need {
    what: "ZooKeeper (apt-get install zookeeper)",
    probe: "command -v java && test -e /usr/share/java/zookeeper.jar",
};

/// The user root, who in a container may still lack the rights below.
pub const ROOT: Need = Need { what: "root", probe: r#"[ "$(id -u)" = 0 ]"# };
/// The right to mount file systems.
pub const MOUNTS: Need = Need {
    what: "the right to mount (root)",
    probe: "unshare --mount mount -t tmpfs tmpfs /tmp",
};
/// `ip`, and the right to create network namespaces with veth and macvlan interfaces.
pub const INTERFACES: Need = Need {
    what: "ip (iproute2) and the right to create veth and macvlan interfaces (root)",
    probe: "unshare --net sh -c 'ip link add name v1 type veth peer name v2 && ip link add link v1 type macvlan'",
};
/// `ip`, and the right to create a network namespace inside a user namespace, which most systems allow without root.
pub const USER_NAMESPACES: Need = Need {
    what: "ip (iproute2) and user namespaces",
    probe: "unshare --map-root-user --net ip link set lo up",
};
/// The right to create namespaces for processes and mounts.
pub const PID_NAMESPACES: Need = Need {
    what: "PID namespaces (root)",
    probe: "unshare --mount --pid --fork --mount-proc true",
};
/// The right to shift the clocks of a process.
pub const TIME_NAMESPACES: Need = Need {
    what: "time namespaces (root)",
    probe: "unshare --time --boottime 1000 --fork true",
};

impl Need {
    fn is_met(self) -> bool {
        let probe = Command::new("sh")
            .args(["-c", self.probe])
            .stdin(Stdio::null())
            .output();
        probe.expect("sh starts").status.success()
    }
}

/// Returns true if this machine meets all needs. Otherwise it reports the test as skipped, like [`require_that`].
#[must_use = "the test must leave out what it cannot do"]
#[track_caller]
pub fn require(needs: &[Need]) -> bool {
    let unmet: Vec<&str> = needs
        .iter()
        .filter(|need| !need.is_met())
        .map(|need| need.what)
        .collect();
    require_that(unmet.is_empty(), &unmet.join("; "))
}

/// Returns `is_met`. If that is false, it prints the line `SKIPPED: TEST needs WHAT`.
///
/// # Panics
///
/// Panics instead of skipping if `HEARSAY_CI_STRICT` is `1`.
#[must_use = "the test must leave out what it cannot do"]
#[track_caller]
pub fn require_that(is_met: bool, what: &str) -> bool {
    if !is_met {
        let notice = format!("{} needs {what}", std::thread::current().name().unwrap_or("a test"));
        let is_strict = std::env::var_os("HEARSAY_CI_STRICT").is_some_and(|value| value == "1");
        assert!(!is_strict, "{notice}, and HEARSAY_CI_STRICT=1 allows no skip");

        // This bypasses `eprintln!`, whose output the test harness hides if the test passes. The leading newline is
        // there because the harness may be in the middle of a line.
        std::io::stderr()
            .write_all(format!("\nSKIPPED: {notice}\n").as_bytes())
            .expect("standard error is open");
    }

    is_met
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The environment variable that marks the test's child process.
    const CHILD: &str = "TEST_SUPPORT_CHILD";

    /// The test runs itself in a child process, to see which output the test harness lets through.
    #[test]
    fn a_skip_is_visible_and_fails_when_strict() {
        let name = "need::tests::a_skip_is_visible_and_fails_when_strict";
        if std::env::var_os(CHILD).is_some() {
            let needs = [("sh", "true"), ("a moon", "false"), ("a star", "false")];
            let needs = needs.map(|(what, probe)| Need { what, probe });
            return assert!(require(&needs[..1]) && !require(&needs));
        }

        let run = |strict| {
            let mut child = Command::new(std::env::current_exe().unwrap());
            let output = child
                .arg(name)
                .env(CHILD, "1")
                .env("HEARSAY_CI_STRICT", strict)
                .output()
                .unwrap();
            (
                output.status.success(),
                String::from_utf8([output.stdout, output.stderr].concat()).unwrap(),
            )
        };

        let (has_passed, text) = run("0");
        assert!(
            has_passed && text.contains(&format!("\nSKIPPED: {name} needs a moon; a star\n")),
            "{text}"
        );

        let (has_passed, text) = run("1");
        assert!(
            !has_passed && text.contains("needs a moon; a star, and HEARSAY_CI_STRICT=1"),
            "{text}"
        );
    }
}

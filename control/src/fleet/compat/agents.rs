//! Adapts an update of Hearsay itself to hosts whose agent is still of version 0.1.2.
//!
//! A `Release` describes what an update installs. Its field `check` is a shell command that tests the installation,
//! whereas its method `check` validates the release. `newer_fields` lists the options in use that such an agent does
//! not know.

use crate::model::release::Release;

/// A shell check that fails if the agent belongs to the unit `hearsay-host` and that unit is not active. The package
/// restarts the unit, but ignores a failure to do so.
const AGENT_RUNNING_CHECK: &str = "if grep -qs '/hearsay-host.service$' /proc/self/cgroup && \
                          ! systemctl --quiet is-active hearsay-host; then echo the agent does not run; exit 1; fi";

/// Returns the release as it is sent to the hosts. For an update of Hearsay itself, this adds a check that the agent is
/// running. Agents of later releases also check that by themselves.
pub(in crate::fleet) fn with_agent_check(release: &Release) -> Release {
    let check = format!("{AGENT_RUNNING_CHECK}; {}", release.check.as_deref().unwrap_or("true"));
    let checked = Release { check: Some(check), ..release.clone() };

    if release.is_hearsay() && release.newer_fields().is_empty() && checked.check().is_ok() {
        checked
    } else {
        release.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::release::Kind;

    #[test]
    fn only_an_update_of_hearsay_checks_the_agent() {
        let check = |name| {
            with_agent_check(&Release {
                check: Some("mine".into()),
                ..Release::new(name, "2", Kind::Apt)
            })
            .check
        };
        assert_eq!(
            [check("hearsay"), check("web")],
            [Some(format!("{AGENT_RUNNING_CHECK}; mine")), Some("mine".into())]
        );
    }
}

//! The roles of accounts, which decide what a person or program may do in each cluster of hosts.

use std::collections::{BTreeMap, BTreeSet};

#[cfg(feature = "schema")]
use crate::schema::plain_enum;
use serde::{Deserialize, Serialize};

/// The name that stands for all clusters.
pub const ALL: &str = "*";

/// What an account may do in a cluster. Each role includes those before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline, transform = plain_enum))]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// Sees hosts, jobs and their output, and history.
    Viewer,
    /// Starts and cancels jobs, and labels hosts.
    Operator,
    /// Adds and removes hosts. An admin of all clusters also manages accounts.
    Admin,
}

impl Role {
    /// Returns the name of the role in the API and in the database.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Viewer => "viewer",
            Self::Operator => "operator",
            Self::Admin => "admin",
        }
    }
}

/// An account's roles, by cluster. The role for `*` applies in every cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
#[serde(transparent)]
pub struct Roles(pub BTreeMap<String, Role>);

impl Roles {
    /// Returns whether the account has at least `role` in a cluster. If `cluster` is [`ALL`], returns whether it has
    /// that role everywhere.
    #[must_use]
    pub fn have(&self, role: Role, cluster: &str) -> bool {
        [cluster, ALL]
            .iter()
            .any(|&cluster| self.0.get(cluster).is_some_and(|&own| own >= role))
    }

    /// Returns a role, with its cluster, that would keep a right which `changes` take away. `None` in them removes a
    /// role. A role that they name themselves is meant to stay, so it does not count.
    #[must_use]
    pub fn overruling(&self, changes: &BTreeMap<String, Option<Role>>) -> Option<(String, Role)> {
        let mut unnamed = self.0.iter().filter(|(cluster, _)| !changes.contains_key(*cluster));
        let overrules = |cluster: &str, role: Role| {
            changes.iter().any(|(changed, &new)| {
                // A first or a higher role in all clusters is a gift, which leaves higher roles in single ones alone.
                let takes_from_all = changed == ALL && (new.is_none() || new <= self.0.get(ALL).copied());
                new < Some(role) && (cluster == ALL || takes_from_all)
            })
        };
        let (cluster, &role) = unnamed.find(|(cluster, role)| overrules(cluster, **role))?;
        Some((cluster.clone(), role))
    }

    /// Returns the clusters in which the account has at least `role`. `None` means all clusters.
    #[must_use]
    pub fn clusters(&self, role: Role) -> Option<BTreeSet<String>> {
        let fits = |(cluster, _): &(&String, &Role)| self.have(role, cluster);
        (!self.have(role, ALL)).then(|| self.0.iter().filter(fits).map(|(cluster, _)| cluster.clone()).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_role_includes_those_before_it_and_counts_in_its_cluster() {
        let roles = |roles: &[(&str, Role)]| {
            Roles(
                roles
                    .iter()
                    .map(|&(cluster, role)| (cluster.to_owned(), role))
                    .collect(),
            )
        };

        let olga = roles(&[("web", Role::Operator), ("db", Role::Viewer)]);
        assert!(olga.have(Role::Viewer, "web") && olga.have(Role::Operator, "web") && !olga.have(Role::Admin, "web"));
        assert!(olga.have(Role::Viewer, "db") && !olga.have(Role::Operator, "db"));
        assert!(!olga.have(Role::Viewer, "lab") && !olga.have(Role::Viewer, ALL));
        assert_eq!(olga.clusters(Role::Operator), Some(["web".to_owned()].into()));

        let paul = roles(&[(ALL, Role::Operator), ("db", Role::Viewer)]);
        assert!(paul.have(Role::Operator, "db") && !paul.have(Role::Admin, "db"));
        assert_eq!(paul.clusters(Role::Operator), None);
        assert_eq!(paul.clusters(Role::Admin), Some(BTreeSet::new()));
    }
}

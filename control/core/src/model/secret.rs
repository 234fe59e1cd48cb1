//! Named secrets: values that the server stores once, and to which jobs and services refer by name.
//!
//! A job holds only a *reference*, which is the name of an environment variable with the name of a secret. The value is
//! looked up whenever a task is sent to a host, so it is never stored with the job.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use anyhow::{Result, bail};

use super::account::ALL;
use super::field::FieldError;
use super::text;

/// The maximum length of a secret's value, in bytes. It is half of the limit on all variables of a command.
pub const VALUE_BYTES_MAX: usize = 64 << 10;

/// The beginning of the names in `secret_env` whose values a host only masks. The command gets them in another way.
pub const MASK_ONLY_PREFIX: &str = "HEARSAY_MASK_";

/// The length in bytes from which a value is masked although nobody has declared it secret, as in an env file. Masking
/// shorter ones, such as `false` or a port, would garble the output.
pub const PRESUMED_SECRET_BYTES_MIN: usize = 6;

/// The name of a secret for each of some environment variables.
pub type SecretReferences = BTreeMap<String, String>;

/// A secret without its name.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret {
    /// The clusters whose hosts may get the value. [`ALL`] stands for every cluster.
    pub clusters: BTreeSet<String>,
    /// The value, or `None` if the server cannot decrypt it.
    pub value: Option<String>,
}

/// The reason why a host cannot get the value of a secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SecretObstacle {
    /// No secret has that name.
    Missing,
    /// The secret is not for the host's cluster.
    OtherCluster,
    /// The key with which its value is encrypted is missing.
    Unreadable,
}

impl SecretObstacle {
    /// Explains why the secret `name` is unusable in `cluster`, and what to do.
    #[must_use]
    pub fn describe(self, name: &str, cluster: &str) -> String {
        match self {
            Self::Missing => format!("there is no secret {name}: set it with `hearsay secret set {name}`"),
            Self::OtherCluster => format!(
                "the secret {name} is not for the cluster {cluster}: choose other hosts, or run `hearsay secret set \
                 {name} --cluster {cluster}` with a further --cluster for each of its present clusters"
            ),
            Self::Unreadable => format!(
                "the server cannot decrypt the secret {name}: restore the key that its log names, or run \
                 `hearsay secret set {name}` again"
            ),
        }
    }
}

/// Returns whether a secret with these `clusters` is meant for the hosts of `cluster`.
#[must_use]
pub fn covers(clusters: &BTreeSet<String>, cluster: &str) -> bool {
    clusters.contains(ALL) || clusters.contains(cluster)
}

/// Returns the value of the secret `name` for a host of `cluster`.
///
/// # Errors
/// There is a [`SecretObstacle`].
pub fn value_for<'a>(secrets: &'a BTreeMap<String, Secret>, name: &str, cluster: &str) -> Result<&'a str> {
    let obstacle = match secrets.get(name) {
        None => SecretObstacle::Missing,
        Some(found) if !covers(&found.clusters, cluster) => SecretObstacle::OtherCluster,
        Some(Secret { value: None, .. }) => SecretObstacle::Unreadable,
        Some(Secret { value: Some(value), .. }) => return Ok(value),
    };
    bail!(obstacle.describe(name, cluster))
}

/// Checks the value of a secret.
///
/// # Errors
/// An environment variable cannot hold the value, or hosts could not mask it. The error does not quote it.
pub fn check_value(value: &str) -> Result<()> {
    if value.trim().is_empty() {
        bail!("the value is empty, or has only blanks: give the secret itself");
    }
    text::check("the value", value, VALUE_BYTES_MAX)
}

/// Checks that a reference names a secret. The error does not quote the text, which may be a value by mistake.
pub(crate) fn check_reference(variable: &str, name: &str) -> Result<()> {
    text::check_name("the secret", name).map_err(|_| {
        FieldError::about(
            "secrets",
            format!(
                "needs the name of a secret for {}, not a value: `hearsay secret ls` lists the names",
                text::clean(variable, text::NAME_MAX)
            ),
        )
        .into()
    })
}

impl fmt::Debug for Secret {
    /// Leaves out the value.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Secret")
            .field("clusters", &self.clusters)
            .finish_non_exhaustive()
    }
}

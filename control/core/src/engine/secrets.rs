//! Replaces the references to named secrets in a stage's options by the values that the secrets have now.
//!
//! The values travel as `secret_env`, which hosts mask in the output. So an agent need not know of named secrets.

use std::borrow::Cow;
use std::collections::BTreeSet;

use anyhow::Result;

use super::Engine;
use crate::model::options::HostOptions;
use crate::model::secret::{self, Secret};

impl Engine {
    /// Sets a secret, or with `None` removes it. Tasks that have reached their hosts keep the value that they got.
    pub(crate) fn put_secret(&mut self, name: String, secret: Option<Secret>) {
        match secret {
            Some(secret) => self.secrets.insert(name, secret),
            None => self.secrets.remove(&name),
        };
    }

    /// Fails with the reason if one of the hosts cannot get the secrets to which `options` refer.
    pub(crate) fn check_secrets(
        &self,
        hosts: impl IntoIterator<Item = impl AsRef<str>>,
        options: &HostOptions,
    ) -> Result<()> {
        if options.secrets.is_empty() {
            return Ok(());
        }

        let rows = hosts.into_iter().filter_map(|host| self.host_row(host.as_ref()));
        let clusters: BTreeSet<&str> = rows.map(|row| row.cluster.as_str()).collect();
        clusters
            .into_iter()
            .try_for_each(|cluster| self.resolve_secrets(options, cluster).map(drop))
    }

    /// Returns the options as a host in `cluster` gets them, with a value in place of each reference.
    pub(super) fn resolve_secrets<'a>(&self, options: &'a HostOptions, cluster: &str) -> Result<Cow<'a, HostOptions>> {
        if options.secrets.is_empty() {
            return Ok(Cow::Borrowed(options));
        }

        let mut resolved = options.clone();
        for (variable, name) in std::mem::take(&mut resolved.secrets) {
            let value = secret::value_for(&self.secrets, &name, cluster)?;
            resolved.secret_env.insert(variable, value.to_owned());
        }

        resolved.check_env_size()?;
        Ok(Cow::Owned(resolved))
    }
}

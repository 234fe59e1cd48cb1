//! Renders the templates of a configuration to the text that Ansible's module `template` would give.
//!
//! MiniJinja parses them, but does not run them, because common templates depend on how Python and Ansible treat
//! values: mappings keep their order, lists can be appended to, `a.b.c | default(1)` passes an undefined value along,
//! and a variable is a template that is rendered when it is used. What cannot give Ansible's text is an error.

mod arguments;
mod facts;
mod fault;
mod filters;
mod formats;
mod hosts;
mod methods;
mod operators;
mod predicates;
mod python;
mod run;
mod template;
#[cfg(test)]
mod tests;
mod value;

use std::collections::{BTreeMap, HashMap};
use std::sync::OnceLock;

use anyhow::{Context as _, anyhow, ensure};
use hearsay_control::model::host::Host;
use hearsay_control::model::inventory::UNREAD_VAULT;
pub(crate) use hearsay_control::model::inventory::{Variable, Variables};

pub(crate) use fault::template_error;
use fault::{Fault, Result};
use filters::patterns::PatternCache;
use hosts::Hosts;
use run::Run;
use template::{Template, split_header};

/// A host, with the variables that its templates see.
pub(crate) struct TemplateHost {
    pub(crate) host: Host,
    pub(crate) variables: Variables,
}

/// Renders the templates of one folder for some hosts. It parses each template once.
pub(crate) struct Renderer {
    hosts: Hosts,
    files: BTreeMap<String, String>,
    /// The parsed files for each `#jinja2:` header that occurs, since a header also holds for the included files.
    parsed: HashMap<String, OnceLock<ParsedFiles>>,
    patterns: PatternCache,
}

type ParsedFiles = HashMap<String, OnceLock<Result<Template>>>;

impl Renderer {
    /// `files` has the folder's text files by their relative paths.
    pub(crate) fn new(hosts: Vec<TemplateHost>, files: BTreeMap<String, String>) -> Self {
        let headers = files.values().map(|source| split_header(source).0.to_owned());
        Self {
            hosts: Hosts::new(hosts),
            parsed: headers.map(|header| (header, OnceLock::new())).collect(),
            files,
            patterns: PatternCache::default(),
        }
    }

    /// Renders the file `template` for a host. `secrets` becomes the variable of that name.
    ///
    /// An error names the file, the line and the expression. It quotes no value, which might derive from a secret.
    pub(crate) fn render(
        &self,
        template: &str,
        host: &str,
        secrets: &BTreeMap<String, String>,
    ) -> anyhow::Result<String> {
        let host = self
            .hosts
            .index_of(host)
            .with_context(|| format!("there is no host {host}"))?;
        ensure!(
            self.hosts.variable(host, UNREAD_VAULT).is_none(),
            "Vault has encrypted a file of its variables, so a template might get wrong values: import the inventory \
             without that file, or pipe `ansible-inventory --list --yaml --ask-vault-pass` into `hearsay host import -`"
        );

        let missing = || format!("the folder has no text file {template}");
        let (header, _) = split_header(self.files.get(template).with_context(missing)?);

        let parsed = self.parsed_file(template, header).with_context(missing)?;
        let text = parsed.and_then(|parsed| Run::new(self, header, secrets).render_file(parsed, host));
        text.map_err(|fault| anyhow!("{fault}"))
    }

    /// Returns a file as it is parsed with the settings of `header`, or `None` if there is no such file.
    fn parsed_file(&self, path: &str, header: &str) -> Option<Result<&Template>> {
        let unparsed = || self.files.keys().map(|path| (path.clone(), OnceLock::new())).collect();
        let slot = self.parsed.get(header)?.get_or_init(unparsed).get(path)?;
        let parsed = slot.get_or_init(|| Template::of_file(path, &self.files[path], header));
        Some(parsed.as_ref().map_err(Fault::clone))
    }
}

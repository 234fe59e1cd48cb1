//! Decides whether the agents of some hosts can take a piece of work. Only this module compares their versions.
//!
//! A host that has not sent any facts passes, and refuses the order itself if it must.

use serde::Deserialize;

use super::{Engine, Problem, Refusal, list_hosts, refuse};
use crate::model::action::Action;
use crate::model::options::HostOptions;
use crate::model::release::Kind;
use crate::model::step::Step;
use crate::model::version::is_newer;

/// The oldest release whose agents get work. Older agents may still connect, so that their hosts can be listed.
const OLDEST_AGENT: &str = "0.1.4";

/// The first release whose agents know all that this server can order.
const CURRENT_AGENT: &str = "0.2.0";

/// The keys of a host's facts that describe its agent.
#[derive(Default, Deserialize)]
struct AgentFacts {
    /// The agent's version.
    agent: Option<String>,
    /// The destination, if the agent runs on another machine and reaches the host by SSH.
    ssh: Option<String>,
}

impl AgentFacts {
    fn is_older_than(&self, release: &str) -> bool {
        // Hearsay's versions are ordered like those of an archive.
        let is_older = |version| is_newer(Kind::Archive, release, version);
        self.agent.as_deref().is_some_and(is_older)
    }
}

impl Engine {
    /// Refuses work for hosts whose agents cannot do it. If the work needs an agent on the host itself, `local_work`
    /// names it for the message.
    pub(crate) fn check_agents<'a>(
        &self,
        hosts: impl IntoIterator<Item = &'a String>,
        local_work: Option<&str>,
    ) -> Result<(), Refusal> {
        let mut too_old = Vec::new();
        let mut by_ssh = Vec::new();
        for host in hosts.into_iter().filter_map(|name| self.host_row(name)) {
            let facts: AgentFacts = serde_json::from_str(&host.facts).unwrap_or_default();
            if facts.is_older_than(OLDEST_AGENT) {
                too_old.push(&host.name);
            } else if facts.ssh.is_some() {
                by_ssh.push(&host.name);
            }
        }

        let problem = if let Some(hosts) = list_hosts(too_old.into_iter()) {
            format!(
                "the agent of {hosts} is older than {OLDEST_AGENT}, so it gets no work: install Hearsay {OLDEST_AGENT} \
                 there by hand and restart the agent"
            )
        } else if let Some((work, hosts)) = local_work.zip(list_hosts(by_ssh.into_iter())) {
            format!("{work} needs an agent on the host itself, and there is only SSH to {hosts}: install it there")
        } else {
            return Ok(());
        };

        let detail = format!("{problem}, or exclude those hosts with `!NAME`. Nothing was started");
        Err(refuse(Problem::Conflict, detail))
    }

    /// Returns whether the agent of a host is of the former release.
    pub(crate) fn has_old_agent(&self, name: &str) -> bool {
        let facts = self.host_row(name).map_or("", |host| &host.facts);
        serde_json::from_str::<AgentFacts>(facts).is_ok_and(|facts| facts.is_older_than(CURRENT_AGENT))
    }

    /// Refuses `work` that agents of the former release cannot do safely. `remedy` says how to do without an upgrade.
    pub(crate) fn check_current_agents<'a>(
        &self,
        hosts: impl IntoIterator<Item = &'a String>,
        work: &str,
        remedy: &str,
    ) -> Result<(), Refusal> {
        let Some(hosts) = list_hosts(hosts.into_iter().filter(|name| self.has_old_agent(name))) else {
            return Ok(());
        };

        let detail = format!(
            "{work} needs Hearsay {CURRENT_AGENT} on {hosts}: upgrade it there, or {remedy}. Nothing was started"
        );
        Err(refuse(Problem::Conflict, detail))
    }

    /// Refuses an action for hosts whose agents cannot perform it with these options.
    pub(crate) fn check_agents_for_action<'a>(
        &self,
        hosts: impl IntoIterator<Item = &'a String>,
        action: &Action,
        options: &HostOptions,
    ) -> Result<(), Refusal> {
        let hosts = Vec::from_iter(hosts);
        if action.file().is_some_and(|file| file.source.is_some()) {
            let work = "keeping the copy of a private file or a pipe private";
            self.check_current_agents(hosts.iter().copied(), work, "give --mode")?;
        }

        let local_work = match action {
            // Putting a single file into an existing folder is the only step that works by SSH.
            Action::Step(Step::Put(put)) if !put.folder && !put.parents => None,
            Action::Step(step) => Some(format!("`{step}`")),
            Action::File(_) if options.parents => Some("`parents`".to_owned()),
            Action::Exec(_) if options.stdout_only => Some("`stdout_only`".to_owned()),
            Action::Exec(_) | Action::File(_) | Action::Reboot(_) => None,
        };
        self.check_agents(hosts, local_work.as_deref())
    }
}

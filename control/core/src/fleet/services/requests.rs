//! Checks a request for an operation on a service, such as `add`, `set` or `stop`, and begins the operation's job.
//!
//! The request is refused if the service is busy or has changed meanwhile, if a dependency forbids it, or if the hosts
//! of its members cannot take part.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::comparison::is_redis;
use super::plan::{chosen_members, demoted_member, informed_members};
use super::secrets::add_secrets;
use super::{Begin, Fleet, OpenOperation, ServiceChange, ServiceKey, service_key};
use crate::engine::{Answer, Problem, Refusal, list_hosts, refuse};
use crate::model::job::JobId;
use crate::model::step::Ticket;
use crate::model::time::Now;
use crate::model::update;
use crate::services::draft::Draft;
use crate::services::{Deployment, Kind, MEMBERS_PER_HOST_MAX, Member, Operation, Service, UnknownPromotion, Wanted};

/// Returns a refusal of the kind `Conflict`, which also says that nothing was started.
pub(super) fn conflict(detail: &str) -> Refusal {
    refuse(Problem::Conflict, format!("{detail}. Nothing was started"))
}

impl Fleet {
    /// Begins the requested operation, and answers request `id` with the number of its job or with a refusal.
    pub(in crate::fleet) fn on_service_request(&mut self, now: Now, id: u64, begin: Begin) {
        let operation = self.start_operation(now, begin);
        self.engine.queue_answer(id, operation.map(Answer::Job));
    }

    /// Checks a request, starts its job and returns the job's number. A request that repeats an idempotency key returns
    /// the earlier job instead.
    fn start_operation(&mut self, now: Now, begin: Begin) -> Result<JobId, Refusal> {
        let Begin {
            draft,
            deployment,
            ticket,
            key: request_key,
            former: stored_duplicate,
        } = begin;
        if let Some(id) = self
            .engine
            .find_duplicate(&draft.author, request_key.as_ref(), stored_duplicate)?
        {
            return Ok(id);
        }

        let (superseded, skipped) = self.check_operation(&draft)?;
        // An update's own job is exclusive, so the operation would wait for it. The restores of a rollback are not.
        let key = (draft.cluster.clone(), draft.name.clone());
        if let Some(restore) = self
            .restore_in(&key)
            .filter(|_| draft.kind.is_rolling() && !draft.manner.force)
        {
            return Err(conflict(&format!(
                "{restore}, which may stop its member: try again after that"
            )));
        }

        let mut row = Operation {
            cluster: draft.cluster.clone(),
            service: draft.name.clone(),
            author: draft.author.clone(),
            manner: draft.manner,
            changes: draft.changes(),
            skipped,
            on: draft.named_hosts(),
            kept_down: draft.kept_down_hosts(),
            created_at: now.wall,
            folders: folder_names(draft.members.iter().chain(&draft.leaving)),
            ..new_operation(draft.kind, deployment, ticket)
        };

        let (mut stages, switch) = self
            .plan_operation(&draft, &row)
            .map_err(|detail| conflict(&format!("{detail:#}")))?;
        row.switch = switch;
        self.engine
            .check_task_limit(stages.iter().map(|(_, hosts)| hosts.len()).sum())?;

        // Members that have to catch up are first prepared with the service's present deployment.
        let present = draft.based_on.as_ref().map(|service| &service.deployment);
        add_secrets(&mut stages, &Vec::from_iter([&row.target].into_iter().chain(present)));
        for (stage, hosts) in &stages {
            self.engine
                .check_secrets(hosts, &stage.options)
                .map_err(|detail| conflict(&format!("{detail:#}")))?;
        }

        // All checks have passed, so a waiting rollback that this operation replaces can now be abandoned. Its
        // operation ends as `Inconsistent`, because the state of some members stays uncertain.
        if let Some(id) = superseded {
            self.end_operation(now, id, update::State::Inconsistent);
        }

        let name = format!("service {} {}", draft.kind.name(), draft.name);
        let exclusive = true;
        row.id = self
            .engine
            .submit_stages(now, &draft.author, name.clone(), request_key, exclusive, stages);
        self.record_event(now, &draft.author, "service.started", Some(row.id), None, name);
        self.save_service(draft, &row);

        // A switch, which changes the service's members, takes effect at once if no stage precedes it.
        let id = row.id;
        let has_switched = row.switch.as_ref().is_some_and(|switch| switch.stage == 0);
        self.services
            .changes
            .push_back(ServiceChange::Operation(Box::new(row.clone())));
        self.services.open_operations.insert(
            id,
            OpenOperation {
                row,
                job: Some(id),
                retry_at: Duration::ZERO,
                rollback_attempts: 0,
                wake_at: None,
            },
        );
        if has_switched {
            self.services.apply_switch(id);
        }
        Ok(id)
    }

    /// Saves the changes to a service that take effect as soon as its operation begins. Creates the service if it is
    /// new.
    fn save_service(&mut self, draft: Draft, operation: &Operation) {
        let stops_service = draft.stops_service();
        let Draft {
            kind,
            cluster,
            name,
            mut members,
            leaving,
            uses,
            version,
            based_on,
            ..
        } = draft;

        // Members leave and change their roles only later, at the operation's switch. Until then the saved list keeps
        // the leaving members and the old roles.
        members.extend(leaving);
        members.sort_by_key(|member| member.id);
        if let Some(before) = based_on.filter(|_| kind == Kind::Promote) {
            for (member, old) in members.iter_mut().zip(&before.members) {
                member.set_role(&old.role);
            }
        }

        let key = service_key(operation);
        let new = Service {
            cluster,
            name,
            wanted: Wanted::Running,
            members: Vec::new(),
            uses: Default::default(),
            deployment: operation.target.clone(),
            last_version: 0,
            // The revision is the last operation that changed what dependent services see of this one.
            revision: operation.id,
            first_operation: operation.id,
            operation: operation.id,
            // A service is established once all its members have been healthy.
            established: false,
            last_member: None,
            departed: Vec::new(),
        };
        let saved = self.services.rows.entry(key.clone()).or_insert(new);
        let is_new_version = version.number > saved.last_version;

        self.services.change_service(&key, |service| {
            service.members = members;
            service.operation = operation.id;
            service.uses = uses.into_iter().map(|(stack, used)| (stack, used.name)).collect();
            service.last_version = service.last_version.max(version.number);
            match kind {
                Kind::Add | Kind::Start => {
                    if service.deployment != operation.target {
                        service.deployment = operation.target.clone();
                        service.revision = operation.id;
                    }
                    service.wanted = Wanted::Running;
                }
                Kind::Promote => service.wanted = Wanted::Running,
                _ if stops_service => service.wanted = Wanted::Stopped,
                _ => {}
            }
        });

        if is_new_version {
            self.services
                .changes
                .push_back(ServiceChange::Version(key, Box::new(version)));
        }
    }

    /// Checks that the operation of a draft may begin. Returns the number of the operation whose waiting rollback it
    /// replaces, if any, and the hosts that it leaves out.
    fn check_operation(&self, draft: &Draft) -> Result<(Option<JobId>, Vec<String>), Refusal> {
        let draft_key: ServiceKey = (draft.cluster.clone(), draft.name.clone());
        let name = &draft.name;
        let open = self
            .services
            .open_operations
            .values()
            .find(|open| service_key(&open.row) == draft_key);
        if let Some(OpenOperation { row: Operation { id, kind, state, .. }, job, .. }) = open {
            let kind = kind.name();
            let remedy = match job {
                None if draft.stops_service() || draft.manner.force => "",
                None => "wait for its rollback, or abandon that with --force",
                Some(_) if *state == update::State::Running => "wait for it, or cancel it with `hearsay job cancel`",
                Some(_) => "wait for its rollback",
            };
            if !remedy.is_empty() {
                return Err(conflict(&format!("{name} is busy with `{kind}`, job {id}: {remedy}")));
            }
        }

        if self.services.rows.get(&draft_key) != draft.based_on.as_ref() {
            return Err(conflict(&format!(
                "{name} has just been changed by another request: look at it, and retry"
            )));
        }

        self.check_dependencies(draft)?;
        self.check_roles(draft)?;
        self.check_promotion(draft)?;
        Ok((open.map(|open| open.row.id), self.check_member_hosts(draft)?))
    }

    /// Refuses an operation that would undo a promotion which the server does not know.
    fn check_roles(&self, draft: &Draft) -> Result<(), Refusal> {
        let find = |service| UnknownPromotion::find(service, |member| self.member_report(service, member));
        let Some(promotion) = draft.based_on.as_ref().and_then(find) else {
            return Ok(());
        };

        let is_named = |host: &str| {
            let mut members = draft.members.iter();
            members.any(|member| member.host == host && draft.named_ids.contains(&member.id))
        };
        match draft.kind {
            Kind::Stop | Kind::Remove => Ok(()),
            Kind::Promote if promotion.promoted.is_none_or(is_named) => Ok(()),
            _ => Err(conflict(&promotion.describe())),
        }
    }

    /// Refuses a promotion that may lose data, where the stack's `promote.sh` would not do so before anything changes.
    fn check_promotion(&self, draft: &Draft) -> Result<(), Refusal> {
        let Some((service, demoted)) = draft.based_on.as_ref().zip(demoted_member(draft)) else {
            return Ok(());
        };

        // A script of a format before 4 does not know `accept_loss`, and takes `force` for it.
        let is_unaware = draft.version.recipe.stack.manifest.format < Some(4);
        let host = &demoted.host;
        let cause = match service.wanted {
            _ if draft.manner.accept_loss => return Ok(()),
            Wanted::Stopped => format!("{} is stopped, so {host} cannot hand over", service.name),
            _ if is_unaware && !self.is_member_healthy(draft, demoted) => {
                format!("{host} may not be able to hand over")
            }
            _ if is_unaware && draft.manner.force => format!("--force goes on even if {host} does not hand over"),
            Wanted::Running => return Ok(()),
        };
        Err(conflict(&format!(
            "{cause}, and writes that only it has would be lost: accept that with --accept-loss"
        )))
    }

    /// Refuses an operation that relies on protections which the agents of some members lack.
    fn check_agent_versions(&self, draft: &Draft) -> Result<(), Refusal> {
        let is_start = matches!(draft.kind, Kind::Add | Kind::Start);
        let initialises = chosen_members(draft).any(|member| !member.initialised)
            || (draft.manner.repairs_storage() && (is_start || is_redis(draft)));
        let work = match draft.kind {
            Kind::Stop | Kind::Remove => return Ok(()),
            _ if draft.version.recipe.stack.manifest.format >= Some(4) => "this version of the stack",
            Kind::Shrink | Kind::Promote => return Ok(()),
            _ if initialises => "protecting the data in this operation",
            _ => return Ok(()),
        };

        let hosts: BTreeSet<&String> = draft.members.iter().map(|member| &member.host).collect();
        let connected = hosts
            .into_iter()
            .filter(|host| self.engine.absent_since(host).is_none());
        self.engine
            .check_current_agents(connected, work, "do without that host")
    }

    /// Refuses the operation if the hosts of its members cannot take part. Otherwise returns the absent and removed
    /// hosts that the operation leaves out.
    fn check_member_hosts(&self, draft: &Draft) -> Result<Vec<String>, Refusal> {
        // A promotion does not need the host of the former primary, which may be dead.
        let is_demoted = |member: &&Member| demoted_member(draft).is_some_and(|old| old.id == member.id);
        // Nor does stopping a service need the host of a member that is kept down.
        let is_down_already = |member: &&Member| member.kept_down && draft.kind == Kind::Stop && draft.stops_service();
        let needed: BTreeSet<&String> = chosen_members(draft)
            .filter(|member| !is_demoted(member) && !is_down_already(member))
            .map(|member| &member.host)
            .collect();
        let involved = chosen_members(draft)
            .chain(informed_members(draft))
            .chain(demoted_member(draft))
            .chain(&draft.leaving);
        let hosts: BTreeSet<&String> = involved.map(|member| &member.host).collect();
        let is_removed = |host: &String| self.host_in_cluster(&draft.cluster, host).is_none();
        let is_unavailable = |host: &&String| is_removed(host) || self.engine.absent_since(host).is_some();
        let (skipped, present): (Vec<&String>, Vec<&String>) = hosts.into_iter().partition(is_unavailable);

        let refuse_any = |hosts: Vec<&String>, problem: &str, remedy: &str| match list_hosts(hosts.into_iter()) {
            Some(hosts) => Err(conflict(&format!("{problem} {hosts}: {remedy}"))),
            None => Ok(()),
        };

        // The hosts of members that the request names must be connected, even with `--skip-absent`, unless these
        // members leave.
        let named = draft
            .members
            .iter()
            .filter(|member| draft.kind == Kind::Add || draft.named_ids.contains(&member.id));
        let named: BTreeSet<&String> = named.map(|member| &member.host).collect();
        let absent = || skipped.iter().copied().filter(|host| needed.contains(host));
        refuse_any(
            absent().filter(|host| named.contains(host)).collect(),
            "no connection to",
            "start the agent there",
        )?;
        if !draft.manner.skip_absent {
            let remedy = "start the agent there, or use --skip-absent";
            refuse_any(
                absent().filter(|host| !is_removed(host)).collect(),
                "no connection to",
                remedy,
            )?;
        }

        let is_ending = matches!(draft.kind, Kind::Stop | Kind::Remove | Kind::Shrink);
        if present.is_empty() && !is_ending {
            refuse_any(skipped.clone(), "no connection to", "start an agent there")?;
        }

        let rows = present.iter().filter_map(|host| self.engine.host_row(host));
        let without_facts = rows.filter(|host| host.facts.is_empty());
        refuse_any(
            without_facts.map(|host| &host.name).collect(),
            "no facts yet from",
            "try again in a moment",
        )?;
        self.engine.check_agents(present.iter().copied(), Some("a service"))?;
        self.check_agent_versions(draft)?;

        let others = self
            .services
            .rows
            .values()
            .filter(|service| service.cluster == draft.cluster && service.name != draft.name);
        let all_members: Vec<&Member> = others
            .flat_map(|service| &service.members)
            .chain(&draft.members)
            .collect();
        let is_full =
            |host: &&String| all_members.iter().filter(|member| member.host == **host).count() > MEMBERS_PER_HOST_MAX;
        let full = present.into_iter().filter(is_full).collect();
        refuse_any(
            full,
            &format!("more than {MEMBERS_PER_HOST_MAX} members would be on"),
            "choose other hosts",
        )?;

        Ok(skipped.into_iter().cloned().collect())
    }
}

/// Returns an operation that has not begun. Its number, cluster, service and author are left for the caller to fill in.
pub(super) fn new_operation(kind: Kind, target: Deployment, ticket: Ticket) -> Operation {
    Operation {
        id: 0,
        cluster: String::new(),
        service: String::new(),
        kind,
        state: update::State::Running,
        reason: None,
        author: String::new(),
        ticket,
        manner: Default::default(),
        target,
        changes: Default::default(),
        skipped: Vec::new(),
        on: Vec::new(),
        kept_down: Vec::new(),
        debts: Vec::new(),
        deferred: false,
        rollbacks: Vec::new(),
        created_at: Default::default(),
        ended_at: None,
        notes: Vec::new(),
        folders: BTreeMap::new(),
        switch: None,
    }
}

/// Returns, by role and host, the names of the members' folders that differ from their role. Such folders exist because
/// a promotion changes a member's role without renaming its folder.
pub(super) fn folder_names<'a>(
    members: impl Iterator<Item = &'a Member>,
) -> BTreeMap<String, BTreeMap<String, String>> {
    let mut folders = BTreeMap::<_, BTreeMap<_, _>>::new();
    for member in members.filter(|member| member.folder() != member.role) {
        folders
            .entry(member.role.clone())
            .or_default()
            .insert(member.host.clone(), member.folder().to_owned());
    }
    folders
}

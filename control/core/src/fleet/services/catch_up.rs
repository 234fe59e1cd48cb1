//! Lets the members of a service catch up on a promotion, or on their own removal, that happened while their host was
//! absent.
//!
//! The server starts a job that redirects or removes a member as soon as its host connects again. A member that is
//! kept down for repairs is not touched before its own `start --on`.

use super::secrets::add_secrets;
use super::stages::{Participants, verb_stage};
use super::{Fleet, ServiceKey, Services, requests};
use crate::engine::StageHosts;
use crate::model::step::service::{ServiceStep, Verb};
use crate::model::time::Now;
use crate::services::draft::Draft;
use crate::services::{Kind, Member, Operation, Service, Wanted};

impl Services {
    /// Records that a member has caught up, if `step` redirected a member that was behind or removed a departed one.
    /// The fleet calls this for every service step that succeeds, whichever job it belongs to.
    pub(super) fn on_caught_up(&mut self, cluster: &str, host: &str, step: &ServiceStep) {
        let key = (cluster.to_owned(), step.service.clone());
        let is_target = |member: &Member| member.host == host && member.folder() == step.folder(host);
        let Some(service) = self.rows.get(&key) else { return };

        if step.verb == Verb::Follow {
            self.change_member(&key, is_target, |member| member.behind = false);
        } else if step.verb == Verb::Dismiss && service.departed.iter().any(is_target) {
            self.change_service(&key, |service| service.departed.retain(|member| !is_target(member)));
        }
    }
}

impl Fleet {
    /// Starts a job for each connected host that has to catch up, at most once for each of the host's sessions. Does
    /// nothing while the service has an open operation.
    pub(super) fn start_catch_up_jobs(&mut self, now: Now, key: &ServiceKey) {
        let Some(service) = self
            .services
            .rows
            .get(key)
            .filter(|service| !self.services.open_operations.contains_key(&service.operation))
        else {
            return;
        };

        let lagging = service
            .members
            .iter()
            .filter(|member| member.behind)
            .chain(&service.departed);
        let hosts: Vec<String> = lagging.map(|member| member.host.clone()).collect();
        for host in hosts {
            let service = &self.services.rows[key];
            let also_start = service.wanted == Wanted::Running;
            let is_selected =
                |member: &Member, has_departed| member.host == host && (has_departed || !member.kept_down);
            let mut stages = self.catch_up_stages(service, is_selected, also_start);
            if !stages.is_empty() && self.services.catch_ups_started.insert((host, key.clone())) {
                let name = format!("service catch up {}", key.1);
                let request_key = None;
                let exclusive = true;
                add_secrets(&mut stages, &[&service.deployment]);
                self.engine
                    .submit_stages(now, "server", name, request_key, exclusive, stages);
            }
        }
    }

    /// Returns the catch-up stages that must precede an operation's own stages, in case an earlier catch-up job has
    /// failed.
    pub(super) fn preceding_catch_up_stages(&self, draft: &Draft, operation: &Operation) -> Vec<StageHosts> {
        let Some(service) = draft.based_on.as_ref().filter(|_| operation.kind != Kind::Stop) else {
            return Vec::new();
        };

        // A member that this operation starts is no longer kept down in the draft.
        let stays_down = |member: &Member| {
            let mut drafted = draft.members.iter().chain(&draft.leaving);
            drafted.any(|other| other.id == member.id && other.kept_down)
        };
        let is_selected = |member: &Member, has_departed: bool| match operation.kind {
            Kind::Remove => has_departed,
            _ if !has_departed && stays_down(member) => false,
            // A promotion that moves a role redirects the members itself, and must not wait for them to catch up.
            Kind::Promote => super::plan::demoted_member(draft).is_none() && !has_departed,
            _ => super::plan::chosen_members(draft).any(|chosen_member| chosen_member.host == member.host),
        };

        // A rolling operation restarts the members one at a time.
        let also_start = service.wanted == Wanted::Running && operation.kind.is_rolling();
        self.catch_up_stages(service, is_selected, also_start)
    }

    /// Returns the stages that remove departed members and redirect the members that are behind. Members are left out
    /// if their host is absent, or if its agent cannot take the work.
    ///
    /// `is_selected` selects the members, and its second argument is true for a departed one. With `also_start`, the
    /// redirected members are also started.
    fn catch_up_stages(
        &self,
        service: &Service,
        is_selected: impl Fn(&Member, bool) -> bool,
        also_start: bool,
    ) -> Vec<StageHosts> {
        let is_ready = |member: &&Member| {
            let host = self.host_in_cluster(&service.cluster, &member.host);
            self.engine.absent_since(&member.host).is_none()
                && host.is_some_and(|host| !host.facts.is_empty())
                && self.engine.check_agents([&member.host], Some("a service")).is_ok()
        };
        let behind = service
            .members
            .iter()
            .filter(|member| member.behind && is_selected(member, false));
        let members: Vec<&Member> = behind.filter(is_ready).collect();
        let departed: Vec<&Member> = service
            .departed
            .iter()
            .filter(|member| is_selected(member, true))
            .filter(is_ready)
            .collect();

        // This operation is never saved. It only supplies the fields of the steps.
        let mut operation =
            requests::new_operation(Kind::Promote, service.deployment.clone(), service.operation.into());
        operation.service.clone_from(&service.name);
        operation.folders = requests::folder_names(members.iter().chain(&departed).copied());

        let dismiss =
            |member: &&Member| verb_stage(&operation, Verb::Dismiss, &member.role, [&member.host].into_iter());
        let mut stages: Vec<StageHosts> = departed.iter().map(dismiss).collect();

        // No other member has to run a script to be informed of the catch-up.
        let participants = Participants::new(&operation, members, Vec::new());
        stages.push(participants.prepare_stage());
        stages.extend(participants.stages_by_role(Verb::Follow, &participants.members));
        if also_start {
            stages.extend(participants.stages_by_role(Verb::Start, &participants.members));
        }

        stages.retain(|(_, hosts)| !hosts.is_empty());
        stages
    }
}

//! Tests how the fleet orders the hosts of an update that have members of services, and how it reboots them.
//!
//! In `running_steps`, `wait` is the step that follows a patch's reboot, or a job's reboot, and `roll` is a restore.

use hearsay_control::fleet::tested::tested_versions;
use hearsay_control::model::patch::Choice;
use hearsay_control::model::step::{MemberRules, YIELDED};

use super::*;

/// Returns a server with `host_count` hosts and these ZooKeeper services, each given as its name and its hosts.
fn server_with_services(host_count: usize, services: &[(&str, &[&str])]) -> Server {
    let mut server = Server::with_hosts(host_count);
    server.services = services.iter().map(|(name, hosts)| service(name, hosts)).collect();
    server.restart_and_reconnect();

    for host in Vec::from_iter(server.hosts.keys().cloned()) {
        server.report_with(&host, &Value::Null, "healthy");
    }
    server
}

fn server_with_ensemble() -> Server {
    server_with_services(3, &[("zk", &["h1", "h2", "h3"])])
}

fn service(name: &str, hosts: &[&str]) -> Service {
    let member = |(host, id)| json!({"host": host, "role": "server", "id": id, "address": "", "initialised": true});
    let digest = "0".repeat(64);
    let manifest = json!({"name": "zookeeper", "version": "1", "role": [{"name": "server"}]});
    let recipe = json!({"stack": {"manifest": manifest, "artifact": digest}, "chosen": {}});
    let version = json!({"number": 1, "recipe": recipe, "author": "olga", "created_at": 0});

    let row = json!({
        "cluster": "web",
        "name": name,
        "wanted": "running",
        "members": Vec::from_iter(hosts.iter().zip(1..).map(member)),
        "uses": {},
        "deployment": {"version": version, "config": digest, "fingerprints": {}, "revisions": {}},
        "last_version": 1,
        "revision": 0,
        "first_operation": 0,
        "operation": 0,
        "established": true,
    });
    serde_json::from_value(row).unwrap()
}

impl Server {
    fn restart_and_reconnect(&mut self) {
        self.restart();
        for host in Vec::from_iter(self.hosts.keys().cloned()) {
            self.connect(&host, 0);
        }
    }

    /// Sends a host's facts, with a report about an update and the state of its member of `zk`.
    fn report_with(&mut self, host: &str, report: &Value, member_state: &str) {
        let member = json!({"service": "zk", "role": "server", "state": member_state, "detail": "", "fingerprint": ""});
        let facts = json!({

            "components": [],
            "services": [member],
            "report": report,
        });
        self.report_facts(host, &facts);
    }

    /// Sends a host's notes about the newest update.
    fn report_notes(&mut self, host: &str, mut notes: Value) {
        notes["ticket"] = json!(self.updates.values().last().unwrap().ticket);
        self.report_with(host, &notes, "healthy");
    }

    /// Starts a patch of all hosts with these fields, and lets each host prepare an upgrade of `libc6` to `version`.
    fn prepare_patch(&mut self, mut body: Value, version: &str) -> JobId {
        body["on"] = "all".into();
        self.now_seconds += 1;
        let patch = NewPatch::deserialize(body).unwrap();
        let start = Start::new("olga".to_owned(), patch.into(), self.now_seconds.into());
        self.request_update(Request::Start(Box::new(start))).unwrap();

        let plan = json!({"system": "debian 12", "packages": [{"name": "libc6", "old": "1", "new": version}]});
        for host in Vec::from_iter(self.hosts.keys().cloned()) {
            self.report_notes(&host, json!({ "plan": plan }));
            self.succeed(&host);
        }
        *self.updates.keys().last().unwrap()
    }

    /// Submits a job with one stage.
    fn submit_stage(&mut self, stage: &Value) -> Result<Answer, Refusal> {
        let job = serde_json::from_value(json!({ "stage": [stage] })).unwrap();
        let submission = engine::Submission {
            author: "olga".to_owned(),
            job,
            key: None,
            former: None,
            follows: Vec::new(),
        };
        self.request_engine(engine::Request::Submit(submission))
    }

    fn report_old_agent(&mut self, host: &str, report: &Value) {
        let components = json!([{"name": "web", "version": "1", "state": "healthy"}]);
        self.report_facts(
            host,
            &json!({"agent": "0.1.4", "components": components, "report": report}),
        );
    }

    /// Returns the rules for members in the host's unfinished order.
    fn rules_of(&self, host: &str) -> &MemberRules {
        match &self.open_orders[host].1 {
            Step::Install(target) | Step::Restore(target) | Step::Reboot(target) => &target.members,
            Step::BeforeReboot(wait) => &wait.members,
            other => panic!("{other}"),
        }
    }

    /// Lets all running steps succeed, round by round, until none is left. Returns the steps of each round.
    fn rounds(&mut self) -> Vec<String> {
        let mut rounds = Vec::new();
        while !self.open_orders.is_empty() {
            rounds.push(self.running_steps());
            for host in Vec::from_iter(self.open_orders.keys().cloned()) {
                self.succeed(&host);
            }
        }
        rounds
    }
}

#[test]
fn the_hosts_of_a_service_take_turns_with_the_leader_last() {
    let mut server = server_with_services(5, &[("zk", &["h1", "h2", "h3"])]);
    let id = server.start_update(&json!({"parallel": 0})).unwrap();
    server.report_notes("h1", json!({"leads": ["zk"]}));
    server.succeed("h1 h2 h3 h4 h5");

    // The first follower replaces the leader as the canary. The hosts without a member need not take turns.
    assert_eq!(
        server.rounds()[..3],
        ["h2 install", "h3 install, h4 install, h5 install", "h1 install"]
    );
    assert_eq!(server.updates[&id].state, State::Successful);
}

#[test]
fn services_on_different_hosts_change_side_by_side() {
    let services: [(&str, &[&str]); 3] = [("a", &["h1", "h2"]), ("b", &["h3", "h4"]), ("c", &["h4", "h5"])];
    let mut server = server_with_services(5, &services);
    server.start_update(&json!({"parallel": 0, "canary": 0})).unwrap();

    assert_eq!(
        server.rounds()[1..4],
        ["h1 install, h3 install", "h2 install, h4 install", "h5 install"]
    );
}

#[test]
fn two_updates_take_turns_too() {
    let mut server = server_with_ensemble();
    server.start_update(&json!({"on": "h1"})).unwrap();
    server.sleep(1);
    server.start_update(&json!({"on": "h2", "name": "db"})).unwrap();

    server.succeed("h1 h2");
    assert_eq!(server.running_steps(), "h1 install");
    server.succeed("h1");
    assert_eq!(server.running_steps(), "h1 verify, h2 install");
}

#[test]
fn ignoring_services_keeps_the_asked_pace_and_warns() {
    let mut server = server_with_ensemble();
    let id = server
        .start_update(&json!({"parallel": 0, "canary": 0, "ignore_services": true}))
        .unwrap();
    server.succeed("h1 h2 h3");

    assert_eq!(server.running_steps(), "h1 install, h2 install, h3 install");
    assert!(server.rules_of("h1").ignore);
    assert!(server.saved_update(id).hosts[0].notes.warnings[0].contains("may stop the member of zk"));
}

#[test]
fn hosts_learn_of_members_that_can_never_be_spared() {
    let mut server = server_with_services(3, &[("zk", &["h1", "h2", "h3"]), ("pair", &["h1", "h2"])]);
    server.start_update(&json!({})).unwrap();
    server.succeed("h1 h2 h3");

    assert_eq!(
        json!(server.rules_of("h1").indispensable),
        json!({"h1": ["pair/server"], "h2": ["pair/server"]})
    );
}

#[test]
fn restores_take_turns_and_a_leader_lets_the_others_go_first() {
    let mut server = server_with_ensemble();
    let id = server.start_update(&json!({"parallel": 0})).unwrap();
    server.succeed_all();
    server.roll_back(id).unwrap();
    assert_eq!(server.running_steps(), "h1 check, h2 check, h3 check");
    server.succeed("h1 h2 h3");

    assert!(server.running_steps() == "h1 roll" && server.rules_of("h1").yields_if_leader);
    server.report_notes("h1", json!({"leads": ["zk"]}));
    server.report_result("h1", Outcome::Failed, YIELDED.into(), "");

    assert_eq!(server.rounds(), ["h2 roll", "h3 roll", "h1 roll"]);
    assert_eq!(server.state_summary(id), "ROLLED_BACK: restored restored restored");
    assert!(server.jobs.values().all(|job| job.state != job::State::Failed));
}

#[test]
fn members_that_are_down_are_restored_together() {
    let mut server = server_with_ensemble();
    let id = server.start_update(&json!({"parallel": 0})).unwrap();
    server.succeed_all();
    server.roll_back(id).unwrap();
    server.succeed("h1 h2 h3");
    assert_eq!(server.running_steps(), "h1 roll");

    server.report_with("h2", &Value::Null, "unhealthy");
    assert_eq!(server.running_steps(), "h1 roll, h2 roll");
    assert_eq!(server.rules_of("h2").out_of_turn, ["zk"]);
}

#[test]
fn a_restore_waits_for_its_service_until_a_rollback_ignores_it() {
    let mut server = server_with_ensemble();
    let id = server.start_update(&json!({"on": "h1"})).unwrap();
    server.succeed_all();
    server.roll_back(id).unwrap();
    server.succeed("h1");

    server.report_notes("h1", json!({"waits": "zk cannot spare its member"}));
    server.report_result("h1", Outcome::Failed, LATER.into(), "");
    let mut saved = server.saved_update(id);
    assert_eq!(server.state_summary(id), "ROLLING_BACK: owed");
    assert_eq!(server.jobs.values().last().unwrap().state, job::State::Canceled);
    assert_eq!(saved.hosts[0].reason.as_deref(), Some("zk cannot spare its member"));

    saved.update.ignore_services = true;
    let request = Request::RollBack {
        who: "ivan".to_owned(),
        update: Box::new(saved),
        later: Vec::new(),
    };
    server.request_update(request).unwrap();
    assert!(server.rules_of("h1").ignore);
}

#[test]
fn a_host_keeps_its_turn_through_its_reboot_and_a_restart_of_the_server() {
    let mut server = server_with_ensemble();
    let id = server.prepare_patch(json!({"reboot": "needed", "parallel": 0}), "2");

    server.succeed("h1");
    server.restart_and_reconnect();
    assert_eq!(server.running_steps(), "h1 reboot");
    server.succeed("h1");
    assert_eq!(server.running_steps(), "h1 wait");

    server.succeed("h1");
    server.report_notes("h2", json!({"stays_up": true}));
    assert_eq!(
        server.rounds()[..4],
        ["h2 install", "h3 install", "h3 reboot", "h3 wait"]
    );

    let saved = server.saved_update(id);
    assert_eq!(saved.update.state, State::Successful);
    assert_eq!(
        Vec::from_iter(saved.hosts.iter().map(|row| row.rebooted)),
        [true, false, true]
    );
}

#[test]
fn a_host_that_is_not_healthy_after_its_reboot_rolls_the_patch_back() {
    let mut server = server_with_services(3, &[]);
    let id = server.prepare_patch(json!({"reboot": "always"}), "2");

    // h1 installs, reboots and recovers. h2 installs and reboots.
    server.succeed("h1 h1 h1 h2 h2");
    server.fail("h2");
    server.succeed_all();

    assert_eq!(server.state_summary(id), "ROLLED_BACK: restored restored untouched");
    assert_eq!(server.updates[&id].reason.as_deref(), Some("h2: broken"));
}

#[test]
fn the_tested_version_is_that_of_the_latest_patch_that_stands() {
    let mut server = server_with_services(2, &[]);
    let patches = ["2", "3", "4"].map(|version| {
        let id = server.prepare_patch(json!({}), version);
        server.succeed_all();
        id
    });
    server.roll_back(patches[2]).unwrap();
    server.succeed_all();

    let patches = patches.map(|id| server.saved_update(id));
    let tested_on = |tester: &str| tested_versions(&patches, |host| host == tester, &Choice::default());
    assert_eq!(json!(tested_on("h1").unwrap()), json!({"debian 12": {"libc6": "3"}}));
    assert!(format!("{:#}", tested_on("h9").unwrap_err()).contains("patch the first group"));
}

#[test]
fn a_host_that_is_skipped_for_its_newer_version_needs_no_turn_and_is_no_canary() {
    let mut server = server_with_ensemble();
    let request = json!({"no_downgrade": true, "skip_newer": true, "parallel": 0});
    let id = server.start_update(&request).unwrap();

    let previous = json!({ server.updates[&id].ticket.as_str(): "3" });
    server.report_facts("h1", &json!({"components": [], "previous": previous}));

    assert_eq!(server.rounds()[1..3], ["h1 install, h2 install", "h3 install"]);
    assert_eq!(server.state_summary(id), "SUCCESSFUL: skipped updated updated");
    let canaries = Vec::from_iter(server.saved_update(id).hosts.iter().map(|row| row.canary));
    assert_eq!(canaries, [false, true, false]);
}

#[test]
fn a_rollback_that_one_host_refuses_changes_no_host_and_can_be_repeated() {
    let mut server = server_with_services(4, &[("zk", &["h3", "h4"])]);
    let id = server.start_update(&json!({})).unwrap();
    server.succeed_all();

    server.roll_back(id).unwrap();
    server.restart_and_reconnect();
    assert_eq!(server.running_steps(), "h3 check, h4 check");
    server.succeed("h3");
    server.fail("h4");

    assert_eq!(server.running_steps(), "");
    assert_eq!(server.state_summary(id), "SUCCESSFUL: updated updated updated updated");
    assert_eq!(
        server.events.last().unwrap(),
        "update.ended SUCCESSFUL: not rolled back: h4: broken"
    );

    server.roll_back(id).unwrap();
    server.succeed_all();
    assert_eq!(
        server.state_summary(id),
        "ROLLED_BACK: restored restored restored restored"
    );
    assert_eq!(server.updates[&id].rollback_refusal, None);
}

#[test]
fn a_job_reboots_the_hosts_of_a_service_in_turn_also_after_a_restart_of_the_server() {
    let mut server = server_with_services(5, &[("zk", &["h1", "h2", "h3"]), ("one", &["h4"])]);
    server.submit_stage(&json!({"on": "all", "reboot": {}})).unwrap();
    assert_eq!(
        json!(server.rules_of("h4").indispensable),
        json!({"h4": ["one/server"]})
    );

    server.restart_and_reconnect();
    assert_eq!(server.rounds(), ["h1 wait, h4 wait, h5 wait", "h2 wait", "h3 wait"]);

    server
        .submit_stage(&json!({"on": "all", "parallel": 2, "reboot": {}}))
        .unwrap();
    assert_eq!(server.rounds(), ["h1 wait, h4 wait", "h2 wait, h5 wait", "h3 wait"]);

    server
        .submit_stage(&json!({"on": "h1,h2", "reboot": {"ignore_services": true}}))
        .unwrap();
    assert!(server.rules_of("h1").ignore && server.rules_of("h2").ignore);
}

#[test]
fn reboots_take_turns_with_other_jobs_and_updates_and_stop_at_a_failure() {
    let mut server = server_with_ensemble();
    server.submit_stage(&json!({"on": "h1", "reboot": {}})).unwrap();
    server.submit_stage(&json!({"on": "h2", "reboot": {}})).unwrap();
    server.start_update(&json!({"on": "h3"})).unwrap();
    server.succeed("h3");
    assert_eq!(server.rounds(), ["h1 wait", "h3 install", "h2 wait, h3 verify"]);

    server.submit_stage(&json!({"on": "all", "reboot": {}})).unwrap();
    server.fail("h1");
    assert_eq!(server.running_steps(), "");
}

#[test]
fn an_old_agent_gets_no_work_that_it_would_get_wrong() {
    let mut server = server_with_ensemble();
    server.report_old_agent("h2", &Value::Null);

    let reboot = server.submit_stage(&json!({"on": "all", "reboot": {}})).unwrap_err();
    let archive = server
        .start_update(&json!({"kind": "archive", "artifact": "0".repeat(64)}))
        .unwrap_err();
    let container = server
        .start_update(&json!({"kind": "container", "image": "web:2"}))
        .unwrap_err();
    for Refusal { detail, .. } in [reboot, archive, container] {
        assert!(detail.contains("needs Hearsay 0.2.0 on h2: "), "{detail}");
    }

    let patch = NewPatch::deserialize(json!({"on": "h1,h2"})).unwrap();
    server
        .request_update(Request::Start(Box::new(Start::new(
            "olga".to_owned(),
            patch.into(),
            1.into(),
        ))))
        .unwrap();
    let report = json!({"ticket": server.updates[&1].ticket, "plan": {"system": "", "packages": []}, "stale": ["frr"]});
    server.report_with("h1", &report, "healthy");
    server.report_old_agent("h2", &report);

    for (host, restarts_stale) in [("h1", true), ("h2", false)] {
        let Step::Prepare(_, release) = &server.open_orders[host].1 else {
            panic!()
        };
        assert_eq!(release.patch.as_ref().unwrap().restart_stale, restarts_stale);
        server.succeed(host);
    }
    server.succeed_all();
    assert_eq!(server.state_summary(1), "INCOMPLETE: updated updated");
}

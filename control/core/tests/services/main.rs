//! Tests the rules for operations on services, with one case for each rule. `chaos` adds random faults.
//!
//! The setting `mood` injects faults.

mod chaos;
mod keep_down;
mod machines;
mod repair;
mod world;

use hearsay_control::engine::Input;
use hearsay_control::engine::{self, Problem};
use hearsay_control::model::step::service::Verb;
use hearsay_control::model::update::State::{Failed, Inconsistent, RolledBack, RollingBack, Successful};
use hearsay_control::services::draft::Request;
use hearsay_control::services::{Kind, Wanted};
use serde_json::json;
use world::{World, add_request, settings_request, test_stack};

/// Returns a request without settings or options.
fn empty_request() -> Request {
    Request::default()
}

/// Asserts that an operation on the service `name` is refused with `problem`, and with a detail that contains `text`.
fn assert_refused(world: &mut World, (kind, name): (Kind, &str), request: &Request, problem: Problem, text: &str) {
    let refusal = world.begin(kind, name, request).unwrap_err();
    assert!(
        refusal.problem == problem && refusal.detail.contains(text),
        "{refusal:?}"
    );
}

/// Returns a condition for `World::run_until`, which holds when `host` has a waiting step with this verb.
fn has_waiting_step(host: &'static str, verb: Verb) -> impl Fn(&World) -> bool {
    move |world| world.orders.iter().any(|(to, _, step)| to == host && step.verb == verb)
}

/// Returns a request that gives the role `server` to `hosts`, a comma-separated list.
fn grow_request(hosts: &str) -> Request {
    let mut request = empty_request();
    request
        .placement
        .roles
        .insert("server".to_owned(), hosts.to_owned().try_into().unwrap());
    request
}

#[test]
fn a_version_becomes_current_when_all_members_have_it() {
    let mut world = World::new();
    let id = world
        .begin(Kind::Set, "zk", &settings_request(json!({"port": "2"})))
        .unwrap();

    world.run_until(has_waiting_step("h3", Verb::Change));
    assert_eq!(
        (
            world.versions("zk"),
            world.services["zk"].version().number,
            world.orders.len()
        ),
        ("221".into(), 1, 1)
    );
    assert_refused(
        &mut world,
        (Kind::Stop, "zk"),
        &empty_request(),
        Problem::Conflict,
        "busy with `set`, job 2",
    );

    assert_eq!(
        (world.finish(id), world.services["zk"].version().number),
        (Successful, 2)
    );
    assert_eq!(world.operations[&id].changes["port"], [1, 2]);
}

#[test]
fn only_a_restart_touches_members_whose_files_are_unchanged() {
    let mut world = World::new();
    assert_eq!(
        world.run(Kind::Set, "zk", &settings_request(json!({"unused": 1}))),
        Successful
    );
    // The three starts are those from adding the service.
    assert_eq!(
        (world.machines.start_order.len(), world.services["zk"].version().number),
        (3, 2)
    );

    assert_eq!(world.run(Kind::Restart, "zk", &empty_request()), Successful);
    assert_eq!(
        (world.machines.start_order.len(), world.services["zk"].last_version),
        (6, 2)
    );
}

#[test]
fn a_failure_on_the_last_member_restores_all() {
    let mut world = World::new();
    assert_eq!(
        world.run(Kind::Set, "zk", &settings_request(json!({"mood": "ill on h3"}))),
        RolledBack
    );
    assert_eq!(
        (world.versions("zk"), world.services["zk"].version().number),
        ("111".into(), 1)
    );
    assert_eq!(
        world.events.last().unwrap(),
        "service.ended set zk ROLLED_BACK: h3: not healthy: ill"
    );

    assert_eq!(
        world.run(Kind::Set, "zk", &settings_request(json!({"port": 2}))),
        Successful
    );
    assert_eq!(world.versions("zk"), "333", "a number is never used again");

    assert_eq!(
        world.run(Kind::Set, "zk", &settings_request(json!({"mood": "no package on h2"}))),
        Failed
    );
    assert_eq!(world.versions("zk"), "333");
}

#[test]
fn an_unhealthy_member_goes_first() {
    let mut world = World::new();
    world.machines.member_mut("zk", "h3").running = None;

    assert_eq!(world.run(Kind::Restart, "zk", &empty_request()), Successful);
    assert_eq!(world.machines.start_order[3..], ["h3", "h1", "h2"]);
}

#[test]
fn a_needed_member_stops_only_by_force() {
    let mut world = World::new();
    world.machines.member_mut("zk", "h3").running = None;
    world.disconnect("h3");

    let mut request = settings_request(json!({"port": 2}));
    assert_refused(
        &mut world,
        (Kind::Set, "zk"),
        &request,
        Problem::Conflict,
        "no connection to h3",
    );

    request.manner.skip_absent = true;
    assert_eq!(
        (world.run(Kind::Set, "zk", &request), world.versions("zk")),
        (RolledBack, "11-".into())
    );
    assert!(
        world.operations[&2]
            .reason
            .as_ref()
            .unwrap()
            .contains("h1: not safe to stop: no quorum")
    );

    request.manner.force = true;
    // The change that was rolled back has used up version 2.
    assert_eq!(
        (world.run(Kind::Set, "zk", &request), world.versions("zk")),
        (Successful, "33-".into())
    );
}

#[test]
fn a_rollback_waits_for_the_quorum_and_survives_the_server() {
    let mut world = World::new();
    let id = world
        .begin(Kind::Set, "zk", &settings_request(json!({"port": 2})))
        .unwrap();
    world.run_until(has_waiting_step("h2", Verb::Change));
    world.machines.member_mut("zk", "h3").is_broken = true;

    assert_eq!(world.finish(id), RollingBack);
    // Waiting for the quorum is no failure, so the rollback goes on beyond three attempts.
    world.run_until(|world| world.operations[&id].rollbacks.len() == 4 && world.orders.is_empty());
    assert_eq!(world.versions("zk"), "211");
    assert_refused(
        &mut world,
        (Kind::Restart, "zk"),
        &empty_request(),
        Problem::Conflict,
        "abandon that with --force",
    );

    // The server crashes, and continues from its tables.
    world.restart();
    world.machines.member_mut("zk", "h3").is_broken = false;
    world.run_until(|world| world.operations[&id].state == RolledBack);
    assert_eq!(world.versions("zk"), "111");
}

#[test]
fn a_change_that_comes_after_its_rollback_does_nothing() {
    let mut world = World::new();
    let id = world
        .begin(Kind::Set, "zk", &settings_request(json!({"port": 2})))
        .unwrap();
    world.run_until(has_waiting_step("h2", Verb::Change));
    world.disconnect("h2");
    assert_eq!(world.finish(id), RollingBack);

    // The change is held back on h2, and runs only after the rollback has ended.
    let late = world.orders.remove(0);
    world.connect("h2");
    world.run_until(|world| world.operations[&id].state == RolledBack);

    world.orders.push(late);
    world.run_order(0, u32::MAX);
    assert_eq!(world.versions("zk"), "111");
}

#[test]
fn a_member_that_cannot_be_restored_is_given_up_and_a_removed_host_is_left_out() {
    let mut world = World::new();
    let id = world
        .begin(Kind::Set, "zk", &settings_request(json!({"mood": "ill on h2"})))
        .unwrap();
    world.run_until(has_waiting_step("h1", Verb::Undo));
    world.machines.member_mut("zk", "h1").is_broken = true;

    assert_eq!(
        (world.finish(id), world.operations[&id].debts[0].failures),
        (Inconsistent, 3)
    );

    world.request_engine(engine::Request::Remove { who: "olga".to_owned(), host: "h1".to_owned() });
    assert_eq!(world.run(Kind::Remove, "zk", &empty_request()), Successful);
    assert!(world.services.is_empty() && world.operations.values().last().unwrap().skipped == ["h1"]);
}

#[test]
fn a_stopped_service_stays_stopped() {
    let mut world = World::new();
    assert_eq!(world.run(Kind::Stop, "zk", &empty_request()), Successful);
    assert_eq!(
        world.run(Kind::Set, "zk", &settings_request(json!({"port": 2}))),
        Successful
    );

    assert_eq!(
        (world.versions("zk"), world.services["zk"].wanted),
        ("---".into(), Wanted::Stopped)
    );
    assert_refused(
        &mut world,
        (Kind::Restart, "zk"),
        &empty_request(),
        Problem::Conflict,
        "is stopped",
    );

    assert_eq!(
        (world.run(Kind::Start, "zk", &empty_request()), world.versions("zk")),
        (Successful, "222".into())
    );
}

#[test]
fn adding_continues_and_formats_once() {
    let mut world = World::new();
    let mut request = add_request(test_stack("web", &[]), "h1,h2");
    request.settings.insert("mood".to_owned(), json!("ill on h2"));
    assert_eq!(world.run(Kind::Add, "w", &request), Failed);
    assert_refused(
        &mut world,
        (Kind::Set, "w"),
        &empty_request(),
        Problem::Conflict,
        "not added completely",
    );

    request.settings.clear();
    assert_eq!(
        (world.run(Kind::Add, "w", &request), world.versions("w")),
        (Successful, "22".into())
    );
    assert_eq!(world.machines.member_mut("w", "h1").format_count, 1);
    assert_refused(
        &mut world,
        (Kind::Add, "w"),
        &request,
        Problem::Conflict,
        "has a service w already",
    );
}

#[test]
fn interrupted_or_lost_storage_needs_a_person() {
    let mut world = World::new();
    let request = add_request(test_stack("web", &[]), "h1");
    let id = world.begin(Kind::Add, "w", &request).unwrap();
    world.run_until(has_waiting_step("h1", Verb::Init));
    // This kills the step after `init.sh` has written data, but before its end is recorded.
    world.run_order(0, 3);

    assert_eq!(
        (world.finish(id), world.run(Kind::Add, "w", &request)),
        (Failed, Failed)
    );
    assert!(world.events.last().unwrap().contains("init.sh did not finish"));

    world.machines.member_mut("w", "h1").has_data = false;
    assert_eq!(world.run(Kind::Add, "w", &request), Successful);

    // The host loses both the storage and the member's record.
    *world.machines.member_mut("w", "h1") = machines::Member::default();
    assert_eq!(world.run(Kind::Start, "w", &empty_request()), Failed);
    assert!(
        world
            .events
            .last()
            .unwrap()
            .contains("the storage of this member is lost")
    );

    let mut forced = empty_request();
    forced.manner.force = true;
    // No other member has data to copy, so this start is a loss.
    assert_eq!(world.run(Kind::Start, "w", &forced), Failed);
    forced.manner.accept_loss = true;
    assert_eq!(world.run(Kind::Start, "w", &forced), Successful);

    // Only the storage is lost, as with a missing mount.
    world.machines.member_mut("w", "h1").has_data = false;
    assert_eq!(
        (world.run(Kind::Restart, "w", &empty_request()), world.versions("w")),
        (RolledBack, "1".into())
    );
    assert_eq!(
        [
            world.run(Kind::Stop, "w", &empty_request()),
            world.run(Kind::Start, "w", &empty_request())
        ],
        [Successful, Failed]
    );
    assert_eq!(
        (
            world.run(Kind::Start, "w", &forced),
            world.machines.member_mut("w", "h1").format_count
        ),
        (Successful, 2)
    );

    // A member that runs without its files is stopped, and initialised too.
    world.machines.member_mut("w", "h1").has_data = false;
    assert_eq!(
        (
            world.run(Kind::Start, "w", &forced),
            world.machines.member_mut("w", "h1").format_count
        ),
        (Successful, 3)
    );
}

#[test]
fn growing_keeps_ids_and_drops_a_host_that_fails_to_prepare() {
    let mut world = World::new();
    assert_refused(
        &mut world,
        (Kind::Grow, "zk"),
        &grow_request("h4"),
        Problem::Invalid,
        "cannot grow",
    );

    let mut request = add_request(test_stack("web", &[]), "h3");
    request.settings.insert("mood".to_owned(), json!("no package on h4"));
    assert_eq!(world.run(Kind::Add, "w", &request), Successful);

    assert_eq!(world.run(Kind::Grow, "w", &grow_request("h4")), Failed);
    assert_eq!(world.run(Kind::Grow, "w", &grow_request("h1,h3")), Successful);

    let members: Vec<_> = world.services["w"]
        .members
        .iter()
        .map(|member| (member.host.as_str(), member.id))
        .collect();
    assert_eq!(
        (members, &world.machines.start_order[3..]),
        (vec![("h3", 1), ("h1", 2)], &["h3".into(), "h1".into()][..])
    );
}

/// Returns a request that selects `hosts`, as `--on` does.
fn request_on(hosts: &str) -> Request {
    let mut request = empty_request();
    request.placement.on = Some(hosts.to_owned().try_into().unwrap());
    request
}

#[test]
fn a_stack_that_cannot_shrink_still_lets_a_failed_grow_be_undone() {
    let mut world = World::new();
    let mut request = add_request(test_stack("web", &[]), "h1");
    request.settings.insert("mood".to_owned(), json!("ill on h3"));
    assert_eq!(world.run(Kind::Add, "w", &request), Successful);

    assert_eq!(world.run(Kind::Grow, "w", &grow_request("h2,h3")), Failed);
    assert_refused(
        &mut world,
        (Kind::Shrink, "w"),
        &request_on("h2"),
        Problem::Invalid,
        "cannot shrink safely",
    );
    assert_eq!(world.run(Kind::Shrink, "w", &request_on("h3")), Successful);
    assert_eq!(
        (
            world.run(Kind::Set, "w", &settings_request(json!({"port": 2}))),
            world.versions("w")
        ),
        (Successful, "22-".into())
    );

    assert_eq!(world.run(Kind::Grow, "w", &grow_request("h4")), Successful);
    // The id 3 belonged to h3, and is not used again.
    assert_eq!(
        world.services["w"]
            .members
            .iter()
            .map(|member| member.id)
            .collect::<Vec<_>>(),
        [1, 2, 4]
    );

    let mut request = empty_request();
    request.host = Some("h2".to_owned());
    assert_refused(
        &mut world,
        (Kind::Promote, "w"),
        &request,
        Problem::Invalid,
        "a server cannot be promoted",
    );
}

#[test]
fn a_start_gives_a_member_that_is_down_its_new_address() {
    let mut world = World::new();
    world.machines.member_mut("zk", "h2").running = None;
    world.machines.member_mut("zk", "h2").record.is_started = false;
    for host in ["h1", "h2"] {
        world.report_facts(host);
        world
            .hosts
            .get_mut(host)
            .unwrap()
            .labels
            .insert("address".to_owned(), format!("{host}.example.org"));
    }

    let draft = world.draft(Kind::Start, "zk", &empty_request()).unwrap();
    let place = |(_, host): (_, serde_json::Value)| json!([host["address"], host["offset"]]);
    let places = json!(draft.member_variables().map(place).collect::<Vec<_>>());
    // The offset is added to a member's ports, and tells apart members that share an address. `kept` is `None` if the
    // configuration files have to be rendered anew.
    assert_eq!(
        (places, draft.kept),
        (json!([["192.0.2.1", 0], ["h2.example.org", 0], ["192.0.2.1", 2]]), None)
    );
}

#[test]
fn dependencies_start_first_and_stop_last() {
    let mut world = World::new();
    let mut request = add_request(test_stack("app", &["quorum"]), "h4");
    assert_refused(
        &mut world,
        (Kind::Add, "app"),
        &request,
        Problem::Invalid,
        "needs a service of the stack quorum",
    );

    request.uses.push("zk".to_owned());
    world.disconnect("h1");
    assert_refused(
        &mut world,
        (Kind::Add, "app"),
        &request,
        Problem::Conflict,
        "not healthy on h1",
    );
    world.connect("h1");

    assert_eq!(world.run(Kind::Add, "app", &request), Successful);
    assert_refused(
        &mut world,
        (Kind::Stop, "zk"),
        &empty_request(),
        Problem::Conflict,
        "app uses zk: stop app first",
    );

    let is_stale = |world: &World| world.services["app"].is_behind(&world.services["zk"]);
    assert!(world.run(Kind::Restart, "zk", &empty_request()) == Successful && !is_stale(&world));
    assert!(world.run(Kind::Set, "zk", &settings_request(json!({"port": 2}))) == Successful && is_stale(&world));
    assert!(world.run(Kind::Restart, "app", &empty_request()) == Successful && !is_stale(&world));

    assert_eq!(
        [
            world.run(Kind::Stop, "app", &empty_request()),
            world.run(Kind::Stop, "zk", &empty_request())
        ],
        [Successful; 2]
    );
    assert_refused(
        &mut world,
        (Kind::Start, "app"),
        &empty_request(),
        Problem::Conflict,
        "zk, which is stopped",
    );
    assert_refused(
        &mut world,
        (Kind::Remove, "zk"),
        &empty_request(),
        Problem::Conflict,
        "remove app first",
    );
}

#[test]
fn bad_and_outdated_requests_start_nothing() {
    let mut world = World::new();
    let set = (Kind::Set, "zk");
    assert_refused(
        &mut world,
        set,
        &settings_request(json!({"prot": 2})),
        Problem::Invalid,
        "no setting \"prot\". Its settings: mood",
    );
    assert_refused(
        &mut world,
        set,
        &settings_request(json!({"port": 1.5})),
        Problem::Invalid,
        "port must be an integer, not 1.5",
    );

    assert_refused(
        &mut world,
        (Kind::Add, "../x"),
        &add_request(test_stack("web", &[]), "h1"),
        Problem::Invalid,
        "is not a name",
    );

    let mut needs_three_hosts = test_stack("web", &[]);
    needs_three_hosts.manifest.roles[0].min = 3;
    assert_refused(
        &mut world,
        (Kind::Add, "w"),
        &add_request(needs_three_hosts, "h1"),
        Problem::Invalid,
        "has 1 hosts, and needs at least 3",
    );

    let outdated = world
        .draft(Kind::Set, "zk", &settings_request(json!({"mood": "fine"})))
        .unwrap();
    assert_eq!(
        world.run(Kind::Set, "zk", &settings_request(json!({"port": 2}))),
        Successful
    );
    let refusal = world.submit(outdated).unwrap_err();
    assert!(refusal.detail.contains("changed by another request"));
}

#[test]
fn hosts_whose_agents_cannot_run_a_service_are_named() {
    let mut world = World::new();
    let request = add_request(test_stack("web", &[]), "h1,h2");
    assert_eq!(world.run(Kind::Add, "w", &request), Successful);

    for (facts, detail) in [
        (r#"{"agent":"0.1.0"}"#, "the agent of h2 is older than 0.1.4"),
        (
            r#"{"ssh":"a@h2"}"#,
            "a service needs an agent on the host itself, and there is only SSH to h2",
        ),
    ] {
        world.handle(Input::Facts { host: "h2".to_owned(), json: facts.to_owned() });

        assert_refused(&mut world, (Kind::Add, "other"), &request, Problem::Conflict, detail);
        assert_refused(
            &mut world,
            (Kind::Restart, "w"),
            &Request::default(),
            Problem::Conflict,
            detail,
        );
    }
}

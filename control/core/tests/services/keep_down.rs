//! Tests that a member stays down from `stop --on` until `start --on`.

use hearsay_control::engine::Problem;
use hearsay_control::model::step::service::Verb;
use hearsay_control::model::update::State::{Failed, RolledBack, RollingBack, Successful};
use hearsay_control::services::draft::Request;
use hearsay_control::services::{Kind, Wanted};
use serde_json::json;

use crate::world::{World, add_request, settings_request, test_stack};
use crate::{assert_refused, empty_request, grow_request, has_waiting_step, request_on};

fn forced(mut request: Request) -> Request {
    request.manner.force = true;
    request
}

/// Returns the hosts whose members of a service are kept down.
fn kept_down<'a>(world: &'a World, service: &str) -> Vec<&'a str> {
    let members = world.services[service].members.iter().filter(|member| member.kept_down);
    members.map(|member| member.host.as_str()).collect()
}

/// Returns a world with the further service `w` on h1 to h3, which needs no quorum, and whose h3 is kept down.
fn world_with_h3_down() -> World {
    let mut world = World::new();
    let request = add_request(test_stack("web", &[]), "h1,h2,h3");
    assert_eq!(world.run(Kind::Add, "w", &request), Successful);
    assert_eq!(world.run(Kind::Stop, "w", &request_on("h3")), Successful);
    world
}

#[test]
fn no_operation_starts_a_member_that_is_kept_down() {
    let mut world = world_with_h3_down();
    assert_eq!(world.services["w"].wanted, Wanted::Running);

    for (kind, request, state, versions) in [
        (Kind::Set, settings_request(json!({"port": 2})), Successful, "22-"),
        (
            Kind::Set,
            settings_request(json!({"mood": "ill on h2"})),
            RolledBack,
            "22-",
        ),
        (Kind::Restart, empty_request(), Successful, "22-"),
        (Kind::Restart, request_on("h2,h3"), Successful, "22-"),
        (Kind::Start, forced(empty_request()), Successful, "22-"),
        (Kind::Grow, grow_request("h4"), Successful, "22-2"),
        (Kind::Stop, empty_request(), Successful, "----"),
        (Kind::Start, empty_request(), Successful, "22-2"),
    ] {
        assert_eq!(world.run(kind, "w", &request), state, "{kind:?}");
        assert_eq!(world.versions("w"), versions, "{kind:?}");
        world.restart();
    }
    assert_eq!(world.operations.values().last().unwrap().kept_down, ["h3"]);

    for (kind, request) in [(Kind::Restart, request_on("h3")), (Kind::Grow, grow_request("h3"))] {
        let remedy = "h3 is kept down: start it with `hearsay service start w --on h3`";
        assert_refused(&mut world, (kind, "w"), &request, Problem::Invalid, remedy);
    }

    assert_eq!(world.run(Kind::Start, "w", &request_on("h3")), Successful);
    assert_eq!(world.versions("w"), "2222");
    assert!(kept_down(&world, "w").is_empty());
}

#[test]
fn only_its_own_start_and_the_removal_need_the_host_of_such_a_member() {
    let mut world = world_with_h3_down();
    world.disconnect("h3");

    assert_eq!(
        world.run(Kind::Set, "w", &settings_request(json!({"port": 2}))),
        Successful
    );
    assert_eq!(world.run(Kind::Stop, "w", &empty_request()), Successful);
    assert_eq!(world.run(Kind::Start, "w", &empty_request()), Successful);

    for (kind, request) in [
        (Kind::Start, request_on("h3")),
        (Kind::Stop, request_on("h3")),
        (Kind::Remove, empty_request()),
    ] {
        assert_refused(
            &mut world,
            (kind, "w"),
            &request,
            Problem::Conflict,
            "no connection to h3",
        );
    }
}

#[test]
fn a_member_that_the_quorum_needs_stops_only_by_force() {
    let mut world = World::new();
    assert_eq!(world.run(Kind::Stop, "zk", &request_on("h1,h2")), Failed);
    assert!(world.events.last().unwrap().contains("not safe to stop: no quorum"));
    assert_eq!(world.versions("zk"), "1-1");
    assert_eq!(kept_down(&world, "zk"), ["h2"]);

    assert_eq!(world.run(Kind::Stop, "zk", &forced(request_on("all"))), Successful);
    for kind in [Kind::Start, Kind::Restart] {
        assert_refused(
            &mut world,
            (kind, "zk"),
            &empty_request(),
            Problem::Invalid,
            "is kept down",
        );
    }

    assert_eq!(world.run(Kind::Start, "zk", &request_on("h1,h3")), Successful);
    assert_eq!(world.versions("zk"), "1-1");
}

#[test]
fn a_stopped_service_starts_whole_but_for_the_members_that_are_kept_down() {
    let mut world = World::new();
    assert_eq!(world.run(Kind::Stop, "zk", &empty_request()), Successful);
    assert_eq!(world.run(Kind::Stop, "zk", &request_on("h1")), Successful);

    let start = (Kind::Start, "zk");
    assert_refused(
        &mut world,
        start,
        &request_on("h1"),
        Problem::Invalid,
        "all of zk is stopped",
    );

    assert_eq!(world.run(Kind::Start, "zk", &request_on("h2,h3")), Successful);
    assert_eq!(world.versions("zk"), "-11");
    assert_eq!(world.services["zk"].wanted, Wanted::Running);
}

#[test]
fn a_forced_start_formats_only_the_named_member() {
    let mut world = world_with_h3_down();
    world.machines.member_mut("w", "h2").running = None;
    for host in ["h2", "h3"] {
        world.machines.member_mut("w", host).has_data = false;
    }

    assert_eq!(world.run(Kind::Start, "w", &forced(request_on("h3"))), Successful);
    assert_eq!(world.versions("w"), "1-1");
    assert_eq!(world.machines.member_mut("w", "h2").format_count, 1);
}

#[test]
fn stopping_one_member_does_not_abandon_a_rollback() {
    let mut world = World::new();
    let id = world
        .begin(Kind::Set, "zk", &settings_request(json!({"port": 2})))
        .unwrap();
    world.run_until(has_waiting_step("h2", Verb::Change));
    world.machines.member_mut("zk", "h3").is_broken = true;
    assert_eq!(world.finish(id), RollingBack);
    world.run_until(|world| world.operations[&id].rollbacks.len() == 2 && world.orders.is_empty());

    let stop = (Kind::Stop, "zk");
    assert_refused(
        &mut world,
        stop,
        &request_on("h3"),
        Problem::Conflict,
        "abandon that with --force",
    );
}

#[test]
fn a_dependent_service_does_without_one_member_but_not_without_a_role() {
    let mut world = world_with_h3_down();
    let mut request = add_request(test_stack("app", &["web"]), "h4");
    request.uses.push("w".to_owned());
    assert_eq!(world.run(Kind::Add, "app", &request), Successful);

    assert_eq!(world.run(Kind::Stop, "w", &request_on("h2")), Successful);
    let refusal = "app uses w, which would have no server: stop app first, or use --force";
    assert_refused(
        &mut world,
        (Kind::Stop, "w"),
        &request_on("h1"),
        Problem::Conflict,
        refusal,
    );

    assert_eq!(world.run(Kind::Stop, "w", &forced(request_on("h1"))), Successful);
    let refusal = "app needs w, which is not healthy on h1, h2, h3";
    assert_refused(
        &mut world,
        (Kind::Start, "app"),
        &empty_request(),
        Problem::Conflict,
        refusal,
    );
}

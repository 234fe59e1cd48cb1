//! Tests a schedule that runs `update sync`.

use hearsay_testing::until;

use super::Fleet;

#[test]
fn a_scheduled_sync_brings_the_release_to_a_new_host_once() {
    let mut fleet = Fleet::with_hosts(1);
    let add = ["schedule", "add", "keep", "--replace", "--sync", "web", "--on", "all"];
    fleet.demo.run_ok(&add);
    assert_eq!(fleet.demo.run_ok(&["schedule", "run", "keep"]), "no host is lagging\n");

    fleet.demo.run_ok(&["demo", "up", "2"]);
    until("a run on request", || {
        fleet
            .demo
            .run(&["schedule", "run", "keep"])
            .stdout
            .ends_with("SUCCESSFUL: 1 updated\n")
    });

    fleet
        .demo
        .run_ok(&[&add[..], &["--cron", "* * * * * *", "--zone", "UTC"]].concat());
    fleet.demo.run_ok(&["demo", "up", "3"]);
    until("a run at its time", || {
        fleet.demo.run_ok(&["update", "ls"]).matches("SUCCESSFUL").count() == 3
    });
    until("a run without work", || {
        fleet
            .demo
            .run_ok(&["schedule", "ls"])
            .ends_with("no host was lagging\n")
    });

    fleet.host_count = 3;
    // The list has a header and three updates, so the runs without work have created none.
    assert_eq!(
        (
            fleet.versions().as_str(),
            fleet.demo.run_ok(&["update", "ls"]).lines().count()
        ),
        ("1 1 1", 4)
    );
}

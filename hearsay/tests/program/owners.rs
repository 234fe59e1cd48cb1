//! Tests `hearsay owner` and `hearsay drain`, and the flag `--wait` of `tags` and `state`.

use std::fs::File;

use crate::support::{Process, Sandbox, wait_for_text};

#[test]
fn all_agents_name_the_same_owner_and_the_next_one_after_a_drain() {
    let sandbox = Sandbox::new(235);
    let agents = sandbox.start_three_agents();
    let [n1, n2, _] = &agents;

    // The text of a key has no special characters.
    let key = "a b&c=d/é%";
    let ranking = n1.run_ok(&["owner", key, "-n", "5"]);
    let ranking: Vec<&str> = ranking.lines().collect();
    assert_eq!(ranking.len(), 3);
    let name = |rank: usize| &ranking[rank][..2];
    let first = &agents[usize::from(name(0).as_bytes()[1] - b'1')];

    let log = sandbox.path("watch");
    let mut watch = n2.command(&["owner", key, "--watch"]);
    let _watch = Process(watch.stdout(File::create(&log).unwrap()).spawn().unwrap());
    wait_for_text(&log, name(0));

    for (arguments, rank) in [(&["drain"][..], 1), (&["drain"], 1), (&["drain", "--undo"], 0)] {
        first.run_ok(arguments);
        for agent in &agents {
            assert_eq!(agent.run_ok(&["owner", key]).trim_end(), ranking[rank]);
        }
    }
    wait_for_text(&log, &format!("{}\n{}\n{}\n", name(0), name(1), name(0)));
}

#[test]
fn a_change_with_wait_is_there_for_the_next_command_at_another_agent() {
    let sandbox = Sandbox::new(236);
    let [n1, n2, _n3] = sandbox.start_three_agents();

    let nobody = n1.run(&["owner", "key", "--tag", "role=cache"]);
    assert!(
        nobody.code == Some(1) && nobody.stderr.contains("no live member has the tags"),
        "{nobody:?}"
    );

    n2.run_ok(&["tags", "role=cache", "--wait"]);
    assert_eq!(
        n1.run_ok(&["owner", "key", "--tag", "role=cache"]),
        format!("n2  {}\n", sandbox.address(2))
    );

    n2.run_ok(&["state", "set", "load", "7", "--wait"]);
    assert_eq!(n1.run_ok(&["state", "get", "load"]), "n2  7\n");
    n2.run_ok(&["state", "rm", "load", "--wait"]);
    assert_eq!(n1.run(&["state", "get", "load"]).code, Some(1));
}

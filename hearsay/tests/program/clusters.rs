//! Tests moving a host to another cluster with `hearsay host move`.

use crate::jobs::Demo;

#[test]
fn a_token_for_another_cluster_is_refused_and_a_move_keeps_labels_and_session() {
    let demo = Demo::up("1");
    demo.run_ok(&["host", "label", "h1", "role=front"]);

    let refused = demo.run(&["host", "add", "h1", "--cluster", "db"]);
    assert!(refused.code == Some(1) && refused.stdout.is_empty(), "{refused:?}");
    assert!(
        refused.stderr.contains("`hearsay host move h1 --cluster db`"),
        "{refused:?}"
    );
    for useless in [&["host", "add", "all"][..], &["host", "add", "--uses", "0"]] {
        assert_eq!(demo.run(useless).stdout, "");
    }

    demo.run_ok(&["exec", "--on", "h1", "--detach", "--shell", "sleep 60"]);
    assert!(
        demo.run(&["host", "move", "h1", "--cluster", "db"])
            .stderr
            .contains("job 1 is open on h1")
    );
    demo.run_ok(&["job", "cancel", "1"]);
    // This waits until the cancelled job has ended.
    demo.run(&["job", "follow", "1"]);

    assert_eq!(
        demo.run_ok(&["host", "move", "h1", "--cluster", "db"]),
        "h1 is in the cluster db\n"
    );
    demo.run_ok(&["exec", "--on", "cluster=db,&role=front", "--shell", "true"]);
    assert!(demo.run_ok(&["history"]).contains(" to db"));
    assert!(
        demo.run_ok(&["host", "add", "h1", "--cluster", "db"])
            .contains("HEARSAY_SERVER=")
    );
}

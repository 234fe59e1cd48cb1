//! Tests moving a host to another cluster with `hearsay host move`, on a demo of local processes.

use crate::jobs::Demo;

#[test]
fn a_token_for_another_cluster_is_refused_and_a_move_keeps_labels_and_session() {
    let demo = Demo::up("1");
    demo.print(&["host", "label", "h1", "role=front"]);

    let refused = demo.run(&["host", "add", "h1", "--cluster", "db"]);
    assert!(refused.code == Some(1) && refused.out.is_empty(), "{refused:?}");
    assert!(
        refused.error.contains("`hearsay host move h1 --cluster db`"),
        "{refused:?}"
    );
    for useless in [&["host", "add", "all"][..], &["host", "add", "--uses", "0"]] {
        assert_eq!(demo.run(useless).out, "");
    }

    demo.print(&["exec", "--on", "h1", "--detach", "--shell", "sleep 60"]);
    assert!(
        demo.run(&["host", "move", "h1", "--cluster", "db"])
            .error
            .contains("job 1 is open on h1")
    );
    demo.print(&["job", "cancel", "1"]);
    // This waits until the cancelled job has ended.
    demo.run(&["job", "follow", "1"]);

    assert_eq!(
        demo.print(&["host", "move", "h1", "--cluster", "db"]),
        "h1 is in the cluster db\n"
    );
    demo.print(&["exec", "--on", "cluster=db,&role=front", "--shell", "true"]);
    assert!(demo.print(&["history"]).contains(" to db"));
    assert!(
        demo.print(&["host", "add", "h1", "--cluster", "db"])
            .contains("HEARSAY_SERVER=")
    );
}

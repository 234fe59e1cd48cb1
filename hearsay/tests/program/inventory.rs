//! Tests `hearsay host import`, which turns the groups of an Ansible inventory into labels, and the labelling of
//! several hosts at once. The tests run on a demo: a server and the hosts `h1`, `h2` … as local processes.
//! `Demo::up` takes the number of hosts, and `demo.0` is the demo's temporary folder.

use serde_json::Value;

use crate::jobs::Demo;

/// Returns the labels of each host, such as `a=1,b=2`.
fn host_labels(demo: &Demo) -> Vec<String> {
    let format_labels = |line: &str| {
        let host: Value = serde_json::from_str(line).unwrap();
        let labels = host["labels"].as_object().unwrap().iter();
        labels
            .map(|(key, value)| format!("{key}={}", value.as_str().unwrap()))
            .collect::<Vec<_>>()
            .join(",")
    };

    demo.run_ok(&["host", "ls", "--json"])
        .lines()
        .map(format_labels)
        .collect()
}

#[test]
fn groups_become_labels_and_a_second_import_follows_the_inventory() {
    let demo = Demo::up("3");
    demo.run_ok(&["host", "label", "h1", "rack=7"]);

    let import =
        |text: &str, flags: &[&str]| demo.run(&[&["host", "import", &demo.0.write("hosts", text)], flags].concat());
    // The file has a byte order mark and CRLF, as from a Windows editor. The demo has no host h9.
    let ini_inventory =
        "\u{feff}[web]\r\nh[1:3]\r\n[db]\r\n;h1\r\npg ansible_host=h9\r\n[prod:children]\r\nweb\r\n[_x]\r\n";

    let dry_run = import(ini_inventory, &["--dry-run"]);
    assert!(
        dry_run
            .stdout
            .ends_with("h3  +prod +web\nhosts: 3 would change, 0 unchanged, 1 not enrolled\n"),
        "{dry_run:?}"
    );
    assert!(
        dry_run.stderr.contains("not enrolled: pg.") && dry_run.stderr.contains("`_x` is skipped"),
        "{dry_run:?}"
    );
    assert_eq!(host_labels(&demo), ["rack=7", "", ""]);

    assert_eq!(import(ini_inventory, &[]).code, Some(0));
    assert_eq!(
        host_labels(&demo),
        ["prod=true,rack=7,web=true", "prod=true,web=true", "prod=true,web=true"]
    );
    assert_eq!(
        import(ini_inventory, &[]).stdout,
        "hosts: 0 changed, 3 unchanged, 1 not enrolled\n"
    );

    // In the second inventory, h2 moves to another group, and the host h3 and the group prod are gone.
    let yaml_inventory = "web:\n  hosts:\n    h1:\ndb:\n  hosts:\n    pg: {ansible_host: h2}\n";
    let ended = import(yaml_inventory, &[]);
    assert!(ended.stdout.starts_with("h2 (pg)  +db -web\n"), "{ended:?}");
    assert!(
        ended
            .stderr
            .ends_with("--prune: prod on h1, prod on h2, prod on h3, web on h3\n"),
        "{ended:?}"
    );

    // An import that fails must not prune any label.
    let before = host_labels(&demo);
    for (text, code) in [("", 2), ("[web]\nh1.example.org", 1), ("[new]\nh2\n[rack]\nh1", 1)] {
        assert_eq!(
            (import(text, &["--prune"]).code, host_labels(&demo)),
            (Some(code), before.clone()),
            "{text}"
        );
    }

    assert_eq!(import(yaml_inventory, &["--prune", "--on", "!h2"]).code, Some(0));
    assert_eq!(host_labels(&demo), ["rack=7,web=true", "db=true,prod=true", ""]);
}

#[test]
fn an_inventory_is_no_list_of_hosts() {
    let demo = Demo::up("2");
    let list = |text: &str| demo.run(&["host", "ls", "--on", &format!("@{}", demo.0.write("hosts", text))]);

    for text in [
        "; [our\n[web]\nh1\n",
        "h1 ansible_host=10.0.0.1\n",
        "all:\n  hosts:\n    h1:\n",
    ] {
        let ended = list(text);
        assert!(
            ended.code == Some(2) && ended.stderr.contains("run `hearsay host import "),
            "{ended:?}"
        );
    }

    let ended = list("h1\n;h2\n");
    assert!(
        ended.stdout.contains("\nh2") && ended.stderr.contains("hosts:2: `;` separates hosts, so `h2`"),
        "{ended:?}"
    );
    assert_eq!(list("h1;h2\n;\n").stderr, "");
}

#[test]
fn several_hosts_are_labelled_at_once_but_never_stripped() {
    let demo = Demo::up("3");

    demo.run_ok(&["host", "label", "h[1-2]", "--add", "role=web,env=test"]);
    demo.run_ok(&["host", "label", "all,!h1", "--remove", "env=test", "--add", "rack=1"]);

    assert_eq!(demo.run(&["host", "label", "role=web"]).code, Some(2));
    assert_eq!(demo.run(&["host", "label", "h1,h9", "--add", "a=b"]).code, Some(1));
    assert!(
        demo.run(&["host", "label", "all", "--add", "a=b c"])
            .stderr
            .ends_with("labelled 0 of 3 hosts\n")
    );
    assert_eq!(host_labels(&demo), ["env=test,role=web", "rack=1,role=web", "rack=1"]);
}

//! Tests `hearsay host import`, which turns the groups of an Ansible inventory into labels, the labelling of several
//! hosts at once, and `host show`.

use std::fs;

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
    assert!(
        ended
            .stdout
            .starts_with("h2 (pg)  +db -web  variables: +ansible_host\n"),
        "{ended:?}"
    );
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
fn chosen_groups_add_up_over_imports_until_one_prunes() {
    let demo = Demo::up("2");
    let roles: Vec<String> = (1..=130)
        .map(|number| format!("[role{number}:children]\ncontrol\n"))
        .collect();
    let file = demo
        .0
        .write("hosts", &format!("[control]\nh1\n[compute]\nh2\n{}", roles.concat()));
    let import = |flags: &[&str]| demo.run(&[&["host", "import", &file], flags].concat());

    assert!(
        import(&[])
            .stderr
            .contains("131 labels, and may have 64: choose fewer groups with --groups")
    );
    assert_eq!(import(&["--groups", "co*,!compute, role7"]).code, Some(0));
    assert_eq!(host_labels(&demo), ["control=true,role7=true", ""]);

    assert_eq!(import(&["--groups", "compute"]).code, Some(0));
    let before = host_labels(&demo);
    assert_eq!(before, ["control=true,role7=true", "compute=true"]);

    for (groups, expected) in [
        ("compute,Control", "it has \"control\", and letter case counts"),
        ("!rloe*", "fits no group"),
        ("", "fits no group"),
        ("control,!all", "leaves out every group"),
    ] {
        let refused = import(&["--prune", "--groups", groups]);
        assert!(
            refused.code == Some(1) && refused.stderr.contains(expected),
            "{refused:?}"
        );
    }
    assert_eq!(host_labels(&demo), before);

    assert_eq!(import(&["--prune", "--groups", "!role*"]).code, Some(0));
    assert_eq!(host_labels(&demo), ["control=true", "compute=true"]);
}

#[test]
fn a_folder_is_read_in_order_without_its_variables_and_backups() {
    let demo = Demo::up("2");
    let scratch = tempfile::tempdir().unwrap();
    let folder = scratch.path();
    let import = || demo.run(&["host", "import", folder.to_str().unwrap()]);
    let write = |name: &str, text: &str| {
        fs::create_dir_all(folder.join(name).parent().unwrap()).unwrap();
        fs::write(folder.join(name), text).unwrap();
    };

    for ignored in [
        "group_vars/web.yml",
        "eu/host_vars/h1",
        ".git/config",
        "hosts.bak",
        "hosts~",
        "README.md",
    ] {
        write(ignored, "wrong:\n  hosts:\n    h1:\n");
    }
    assert!(import().stderr.contains("has no inventory"));

    // The later file refers to a group of the earlier one, and overrides its address.
    write("eu/hosts.yml", "web:\n  hosts:\n    www: {ansible_host: h1}\n");
    write("parents", "www ansible_host=h2\n[prod:children]\nweb\n");
    assert_eq!(import().code, Some(0));
    assert_eq!(host_labels(&demo), ["", "prod=true,web=true"]);

    write("more.toml", "[db.hosts.h1]\n");
    assert!(import().stderr.contains("more.toml: this inventory is TOML"));

    std::os::unix::fs::symlink("..", folder.join("eu/up")).unwrap();
    assert!(import().stderr.contains("eu/up links to a folder that contains it"));
}

#[test]
fn a_host_is_shown_with_its_labels_and_its_machine() {
    let demo = Demo::up("1");
    demo.run_ok(&["host", "label", "h1", "rack=7"]);

    let shown = demo.run_ok(&["host", "show", "h1"]);
    let words = shown.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(
        words.starts_with("host h1 cluster demo labels rack=7 enrolled 2"),
        "{shown}"
    );
    assert!(
        words.contains(" session connected ") && words.contains(" GiB free of "),
        "{shown}"
    );

    let host: Value = serde_json::from_str(&demo.run_ok(&["host", "show", "h1", "--json"])).unwrap();
    assert_eq!(host["labels"]["rack"], "7");
    assert_eq!(demo.run(&["host", "show", "h9"]).code, Some(1));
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
        ended.code == Some(2) && ended.stderr.contains("hosts:2: `;` separates hosts"),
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

#[test]
fn variables_are_imported_with_ansibles_precedence_and_listed_for_ansible() {
    let demo = Demo::up("2");
    demo.run_ok(&["host", "label", "h1", "rack=7"]);
    fs::create_dir_all(demo.0.path("group_vars/web")).unwrap();
    fs::create_dir_all(demo.0.path("host_vars")).unwrap();
    let hosts = demo.0.write(
        "hosts",
        "h2\n[web]\nh1:2222 b=4 ansible_password=hunter2\n[web:vars]\na=0\n",
    );
    demo.0.write("group_vars/all.yml", "a: 1\nb: 1\n");
    demo.0
        .write("group_vars/web/main.yml", "ports: {443: no, 80: 0644}\nb: 2\n");
    demo.0
        .write("host_vars/h2", "key: !vault |\n  $ANSIBLE_VAULT;1.1;AES256\n  00\n");

    let import = || demo.run(&["host", "import", &hosts]);
    let changes = "h1  +web  variables: +a +ansible_port +b +ports\nh2  variables: +a +b +key\n";
    let dry_run = demo.run(&["host", "import", &hosts, "--dry-run"]);
    assert!(dry_run.stdout.starts_with(changes), "{dry_run:?}");
    assert!(
        dry_run
            .stderr
            .contains("host_vars/h2:1: this value is not imported, because Vault"),
        "{dry_run:?}"
    );
    assert!(import().stdout.starts_with(changes));

    let shown = demo.run_ok(&["host", "show", "h1"]);
    let variables: Vec<&str> = shown
        .lines()
        .filter_map(|line| Some(line.strip_prefix("variable")?.trim()))
        .collect();
    assert_eq!(
        variables,
        [
            "a = 1",
            "ansible_port = 2222",
            "b = 4",
            r#"ports = {"443":false,"80":420}"#
        ]
    );

    let listed = demo.run_ok(&["host", "ls", "--ansible"]);
    let inventory: Value = serde_json::from_str(&listed).unwrap();
    assert_eq!(inventory["rack_7"]["hosts"], serde_json::json!(["h1"]));
    assert_eq!(inventory["_meta"]["hostvars"]["h2"]["b"], 1);

    // The listing is in a folder of its own, where no `group_vars` add to it.
    let unchanged = "hosts: 0 changed, 2 unchanged, 0 not enrolled\n";
    fs::create_dir(demo.0.path("listed")).unwrap();
    assert_eq!(
        demo.run_ok(&["host", "import", &demo.0.write("listed/hosts", &listed), "--prune"]),
        unchanged
    );
    assert_eq!(import().stdout, unchanged);

    demo.0.write("group_vars/all.yml", "a: {{ b }}\n");
    let refused = import();
    assert!(
        refused.code == Some(2) && refused.stderr.contains("all.yml:1: "),
        "{refused:?}"
    );

    demo.0.write("group_vars/all.yml", "a: 2\n");
    assert!(import().stdout.starts_with("h1  variables: ~a\nh2  variables: ~a -b\n"));
}

//! Tests how an agent reads its settings from flags, environment variables and a file. A wrong setting must stop the
//! agent at once, with an error that names the flag or the line.

use crate::support::{Sandbox, hearsay, run};

#[test]
fn a_wrong_value_is_named_with_its_place() {
    let sandbox = Sandbox::new(50);
    let unknown = sandbox.write("unknown.toml", "name = \"n1\"\n\ncolour = 1\n");
    let number = sandbox.write("number.toml", "log = 3\n");
    let nested = sandbox.write("nested.toml", "[protocol]\nfan = 2\n");
    let broken = sandbox.write("broken.toml", "name = \"n1\"\nbind\n");
    let level = sandbox.write("level.toml", "log = \"loud\"\n");

    for (arguments, expected) in [
        (
            &["--config", &unknown][..],
            format!("hearsay: {unknown}:3: there is no setting `colour`: "),
        ),
        (
            &["--config", &number],
            format!("hearsay: {number}:1: invalid type: integer `3`, expected a string\n"),
        ),
        (
            &["--config", &nested],
            format!("hearsay: {nested}:2: unknown field `fan`"),
        ),
        (&["--config", &broken], format!("hearsay: {broken}:2: ")),
        (
            &["--config", &level],
            "hearsay: log: \"loud\" is no level: take error, warn, ".to_owned(),
        ),
        (
            &["--config", "/none"],
            "hearsay: cannot read /none: No such file".to_owned(),
        ),
        (
            &["--tags", "rack"],
            "hearsay: --tags: \"rack\" is not KEY=VALUE\n".to_owned(),
        ),
        (
            &["--protocol", "moon"],
            "hearsay: --protocol: unknown variant `moon`".to_owned(),
        ),
        (
            &["--protocol", "{\"fan\":1}"],
            "hearsay: --protocol: unknown field `fan`".to_owned(),
        ),
        (
            &["--leave-on-terminate", "no"],
            "hearsay: --leave-on-terminate: \"no\" is neither true nor false\n".to_owned(),
        ),
        (
            &["--http", "7402"],
            "hearsay: --http: \"7402\" is not IP:PORT\n".to_owned(),
        ),
        (&["--bind", "nowhere"], "hearsay: bind: ".to_owned()),
        (
            &["--bind", "127.0.50.1", "--join", "::1"],
            "hearsay: join: ::1 is IPv6, and this agent is bound to 127.0.50.1\n".to_owned(),
        ),
        (&["--colour", "1"], "error: unexpected argument '--colour'".to_owned()),
    ] {
        let ended = run(&[&["agent"], arguments].concat());
        assert!(ended.stderr.starts_with(&expected), "{arguments:?}: {}", ended.stderr);
        assert_eq!((ended.code, ended.stdout.as_str()), (Some(2), ""), "{arguments:?}");
        // Only the argument parser's own message has several lines.
        assert!(
            arguments[0] == "--colour" || ended.stderr.lines().count() == 1,
            "{}",
            ended.stderr
        );
    }
}

#[test]
fn a_flag_goes_before_a_variable_and_that_before_the_file() {
    let sandbox = Sandbox::new(51);
    let file = sandbox.write("a.toml", "name = \"file\"\nbind = \"somewhere\"\nlog = \"info\"\n");
    let mut agent = sandbox.start_agent(1, &["--config", &file]);
    agent.wait_for_log("started name=\"n1\" address=127.0.51.1:7400");
    agent.process.terminate();

    // All three addresses are invalid, so the error shows which of them the agent has used.
    let mut command = hearsay(&["agent", "--config", &file, "--bind", "nowhere"]);
    let ended = command.env("HEARSAY_BIND", "elsewhere").output().unwrap();
    assert!(String::from_utf8_lossy(&ended.stderr).contains("nowhere"));
    let mut command = hearsay(&["agent", "--config", &file]);
    let ended = command.env("HEARSAY_BIND", "elsewhere").output().unwrap();
    assert!(String::from_utf8_lossy(&ended.stderr).contains("elsewhere"));
}

#[test]
fn settings_work_as_people_type_them() {
    let sandbox = Sandbox::new(178);
    let text = "\u{feff}protocol = \"wan\"\r\njoin = \"a,b\"\r\n[tags]\r\nrack = 7\r\nv = 1.10\r\ndata = \"k\"\r\n";
    let n1 = sandbox.start_agent(1, &["--config", &sandbox.write("a.toml", text)]);
    n1.wait_for_log("a.toml:6: `data` is a tag here");

    let seed = sandbox.address(1);
    let unused_address = sandbox.address(9);
    let n2 = sandbox.start_agent(
        2,
        &[
            "--join",
            &seed,
            "--join",
            &unused_address,
            "--tags",
            "a=1,b=2",
            "--tag",
            "c=3",
        ],
    );
    n2.run_ok(&["members", "--wait", "2"]);

    assert_eq!(n1.run_ok(&["tags"]), "data=k\nrack=7\nv=1.10\n");
    assert_eq!(n2.run_ok(&["tags"]), "a=1\nb=2\nc=3\n");
}

#[test]
fn a_file_of_the_wrong_kind_is_named_as_such() {
    let sandbox = Sandbox::new(179);
    for (text, expected) in [
        ("{\"node_name\": \"n1\"}", "--serf-config"),
        ("node_name = \"n1\"", "see `name`"),
        ("serf-rpc = \"127.0.0.1:7373\"", "see `serf_rpc`"),
        ("[protocol]\nkeyring = \"k\"", "a:2: `keyring` is part of [protocol]"),
        ("name =\u{a0}\"n1\"", "U+00A0"),
        (
            "[tags]\nzone.name = \"a\"",
            "a:2: a tag is text, not a table: put a name with dots in quotes",
        ),
        ("[tags]\nrack = 007", "put the value in quotes"),
        ("```toml\nname = \"n1\"\n```", "Markdown"),
        ("keyring = \"\"", "keyring: the value is empty"),
        ("n\0a\0m\0e\0", "UTF-16"),
    ] {
        let ended = run(&["agent", "--config", &sandbox.write("a", text)]);
        assert!(ended.code == Some(2) && ended.stderr.contains(expected), "{ended:?}");
    }
}

//! Tests the values that a run gives to the parameters of a saved job. Each must arrive as one unchanged value, or be
//! refused.

use std::process::Command;

use hearsay_control::template::{JobTemplate, Values};
use proptest::prelude::*;
use serde_json::{Value, json};

use super::{EVERY_SECOND, NO_BODY, assert_refused, job, send};
use crate::access::TwoClusterServer;

/// Returns a job of one stage with this action, which may use the parameter `x`.
fn with_parameter(declaration: &Value, action: &Value) -> Value {
    let mut job = json!({ "parameters": { "x": declaration }, "stage": [action] });
    job["stage"][0]
        .as_object_mut()
        .unwrap()
        .entry("on")
        .or_insert("h1".into());
    job
}

/// Returns the stage of a run that gives `value` to the parameter `x`, or the reason why the run is refused.
fn render(declaration: &Value, action: &Value, value: &str) -> Result<Value, String> {
    let template = JobTemplate::parse(&with_parameter(declaration, action)).map_err(|error| error.message)?;
    let requested = Values::from([("x".to_owned(), value.to_owned())]);
    let job = template.unwrap().render(&Values::new(), &requested);
    job.map(|job| job["stage"][0].clone()).map_err(|error| error.message)
}

/// Generates texts from the pieces that shells, options, paths and templates give a meaning.
fn hostile_value() -> impl Strategy<Value = String> {
    let special = [
        ";",
        "&",
        "|",
        "$",
        "`",
        "(",
        ")",
        "<",
        ">",
        "'",
        "\"",
        "\\",
        " ",
        "\t",
        "\n",
        "\r",
        "\0",
        "*",
        "?",
        "[",
        "]",
        "#",
        "~",
        "!",
        "{{x}}",
        "{{",
        "}",
        "-",
        "--",
        "+",
        "@",
        "%s",
        "=",
        ",",
        ":",
        "/",
        ".",
        "..",
        "../",
        "$(touch made)",
        "$HOME",
        "é",
        "\u{202e}",
    ];
    let piece = prop_oneof![
        prop::sample::select(special.to_vec()).prop_map(str::to_owned),
        "[a-z0-9]{1,3}",
    ];
    prop::collection::vec(piece, 0..4).prop_map(|pieces| pieces.concat())
}

/// Generates declarations that say nothing about the values, so that only the product's own rules protect the job.
fn lax_declaration() -> impl Strategy<Value = Value> {
    prop::sample::select(vec![json!({}), json!("word"), json!({ "pattern": "(?s).*" })])
}

proptest! {
    /// The judge is a real shell, which prints each argument that it gets in brackets.
    #[test]
    fn a_value_reaches_a_command_unchanged_or_is_refused(value in hostile_value(), declaration in lax_declaration()) {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("for-patterns"), "").unwrap();

        for exec in [
            json!({ "shell": "printf '[%s]' {{x}}" }),
            json!({ "shell": "printf '[%s]' \"{{x}}\"" }),
            json!({ "shell": "v='{{x}}'; printf '[%s]' \"$v\"" }),
            json!({ "shell": "printf '[%s]' \"$V\"", "env": { "V": "{{x}}" } }),
            json!({ "command": ["printf", "[%s]", "{{x}}"] }),
            json!({ "command": ["sh", "-ec", "printf '[%s]' {{x}}"] }),
            json!({ "command": ["sh", "-c", "printf '[%s]' \"$@\"", "name", "{{x}}"] }),
        ] {
            let Ok(stage) = render(&declaration, &json!({ "exec": exec }), &value) else { continue };
            let rendered = &stage["exec"];
            let words: Vec<String> = match rendered["shell"].as_str() {
                Some(line) => vec!["sh".into(), "-c".into(), line.into()],
                None => serde_json::from_value(rendered["command"].clone()).unwrap(),
            };

            let output = Command::new(&words[0])
                .args(&words[1..])
                .envs(rendered["env"]["V"].as_str().map(|value| ("V", value)))
                .current_dir(folder.path())
                .output()
                .unwrap();
            prop_assert_eq!(String::from_utf8(output.stdout).unwrap(), format!("[{value}]"), "{}", exec);
            prop_assert!(!value.starts_with('-'), "{}", exec);
        }
        prop_assert_eq!(folder.path().read_dir().unwrap().count(), 1);
    }

    #[test]
    fn a_value_stays_below_the_folder_of_its_path(value in hostile_value(), declaration in lax_declaration()) {
        for to in ["/srv/app/{{x}}", "/srv/app/{{x}}{{x}}/file", "/srv/app/.{{x}}", "/srv/app/{{x}}../file"] {
            let action = json!({ "file": { "to": to, "content": "" } });
            let Ok(stage) = render(&declaration, &action, &value) else { continue };
            let path = stage["file"]["to"].as_str().unwrap();

            prop_assert_eq!(path, to.replace("{{x}}", &value));
            prop_assert!(!path.split('/').any(|part| part == ".." || part == "."), "{}", path);
            prop_assert!(!value.contains('/') || declaration.get("pattern").is_some(), "{}", path);
        }
    }
}

#[test]
fn each_place_takes_the_values_that_are_only_text_there() {
    let any = json!({});
    let pattern = json!({ "pattern": "[a-z /]+" });
    let choices = json!({ "choices": ["--all", "/etc", "a b"] });
    let command = |words: &[&str]| json!({ "exec": { "command": words } });
    let shell = |line: &str| json!({ "exec": { "shell": line } });
    let exec = |key: &str, value: Value| json!({ "exec": { "command": ["cat"], key: value } });

    for (declaration, action, value, refusal) in [
        (&any, command(&["echo", "{{x}}"]), "it's $5; ok", None),
        (&any, command(&["echo", "--note={{x}}"]), "a b", None),
        (&any, command(&["echo", "{{x}}"]), "-rf", Some("an option")),
        (&any, command(&["echo", "-{{x}}"]), "rf", Some("`choices`")),
        (&any, command(&["cat", "{{x}}"]), "/etc/shadow", Some("`pattern`")),
        (&any, command(&["curl", "-d", "{{x}}"]), "@file", Some("`pattern`")),
        (&any, command(&["{{x}}"]), "reboot", Some("`choices`")),
        (&any, command(&["sudo", "-n", "{{x}}"]), "reboot", Some("`choices`")),
        (
            &any,
            command(&["ssh", "db1", "echo", "{{x}}"]),
            "a;b",
            Some("only letters"),
        ),
        (
            &any,
            command(&["psql", "-c", "select '{{x}}'"]),
            "a'b",
            Some("only letters"),
        ),
        (&any, command(&["logger", "user {{x}}"]), "a b", Some("only letters")),
        (&pattern, command(&["logger", "user {{x}}"]), "a b", None),
        (&pattern, command(&["cat", "{{x}}"]), "/var/log", None),
        (
            &pattern,
            command(&["cat", "/srv/..{{x}}"]),
            "/etc",
            Some("part of a path"),
        ),
        (
            &pattern,
            command(&["cat", "/srv/{{x}}../a"]),
            "/",
            Some("part of a path"),
        ),
        (&pattern, command(&["cat", "{{x}}"]), "a\nb", Some("must match")),
        (&pattern, shell("echo {{x}}"), "a b", Some("only letters")),
        (&any, shell("systemctl restart {{x}}"), "nginx", None),
        (&any, shell("cd /srv && {{x}} start"), "reboot", Some("`choices`")),
        (&any, shell("echo ${{x}}"), "PASSWORD", Some("`choices`")),
        (&choices, command(&["ls", "{{x}}"]), "--all", None),
        (&choices, exec("cwd", "{{x}}".into()), "/etc", None),
        (&choices, command(&["ls", "{{x}}"]), "--ALL", Some("must be one of")),
        (&choices, shell("ls {{x}}"), "a b", Some("would be code")),
        (&pattern, exec("cwd", "{{x}}".into()), "/etc", Some("`choices`")),
        (&any, exec("user", "{{x}}".into()), "root", Some("`choices`")),
        (
            &any,
            exec("secrets", json!({ "A": "{{x}}" })),
            "other",
            Some("`choices`"),
        ),
        (&any, exec("secret_env", json!({ "A": "{{x}}" })), "-a/../\n", None),
        (
            &choices,
            exec("secret_env", json!({ "A": "{{x}}" })),
            "/etc",
            Some("cannot be secret"),
        ),
        (&any, exec("stdin", "{{x}}".into()), "-a\nb", None),
        (
            &any,
            json!({ "exec": { "command": ["sh"], "stdin": "{{x}}" } }),
            "id",
            Some("`choices`"),
        ),
        (
            &any,
            json!({ "file": { "to": "/a", "content": "a={{x}}" } }),
            "1\nb=2",
            Some("line break"),
        ),
        (&any, command(&["echo", "{{x}}"]), "", Some("cannot be empty")),
        (
            &json!({ "secret": true }),
            command(&["echo", "{{x}}"]),
            "a",
            Some("would be shown"),
        ),
        (
            &json!({ "pattern": "a)|(b" }),
            command(&["echo", "{{x}}"]),
            "ax",
            Some("no regular expression"),
        ),
    ] {
        match (render(declaration, &action, value), refusal) {
            (Ok(_), None) => {}
            (Err(message), Some(refusal)) if message.contains(refusal) => {}
            (result, _) => panic!("{declaration} {action} {value:?}: {result:?}"),
        }
    }
}

#[tokio::test]
async fn a_value_narrows_the_hosts_and_never_widens_them() {
    let world = TwoClusterServer::new().await;
    let admin = &world.admin;
    let save = async |name: &str, declaration: Value, status: u16| {
        let job = with_parameter(&declaration, &job("{{x}}")["stage"][0]);
        send(
            admin,
            "POST /api/schedules",
            &json!({ "name": name, "job": job }),
            status,
        )
        .await
    };
    let hosts = |on: &str| json!({ "values": { "x": on } });

    save("web", json!("cluster=web"), 201).await;
    for wider in ["all", "h2", "h1,h2", "*", "h[1-2]", "!h1", "h1|h2", "cluster=db"] {
        let refusal = send(admin, "POST /api/schedules/web/run", &hosts(wider), 400).await;
        assert_eq!(refusal["field"], "values.x", "{wider}: {refusal}");
    }

    assert_refused(
        admin,
        "PATCH /api/schedules/web",
        &json!({ "on": "h1" }),
        400,
        "`x` chooses these hosts",
    )
    .await;

    // A narrower run leaves the schedule in both clusters, so an operator of one of them still cannot see it.
    save("both", json!("all"), 201).await;
    let run = send(admin, "POST /api/schedules/both/run", &hosts("h1"), 202).await;
    let ended = admin.until_ended(run["job"].as_u64().unwrap()).await;
    assert_eq!(ended["stages"][0]["tasks"].as_array().unwrap().len(), 1);
    assert_eq!(admin.get("/api/schedules/both").await["clusters"], json!(["db", "web"]));

    assert_eq!(
        save("listed", json!({ "choices": ["h1", "h2"] }), 201).await["clusters"],
        json!(["db", "web"])
    );
    assert!(
        save("typo", json!({ "choices": ["h1", "h3"] }), 400).await["detail"]
            .to_string()
            .contains("no host h3")
    );
    assert!(
        save("open", json!({ "pattern": "h." }), 400).await["detail"]
            .to_string()
            .contains("`choices`")
    );
}

#[tokio::test]
async fn a_key_means_one_run_with_one_set_of_values_whoever_owns_the_schedule() {
    let world = TwoClusterServer::new().await;
    let admin = &world.admin;
    let action = json!({ "wait": "0s", "exec": { "command": ["echo", "{{x}}"] } });
    let mut schedule = json!({ "name": "a", "job": with_parameter(&json!({}), &action) });
    send(admin, "POST /api/schedules", &schedule, 201).await;

    let run = async |value: &str| {
        let body = json!({ "values": { "x": value } });
        admin
            .send("POST", "/api/schedules/a/run", &["Idempotency-Key: k"], &body)
            .await
    };
    assert_eq!(run("one").await.1["job"], 1);
    assert_eq!(run("two").await.0, 409);
    admin.until_ended(1).await;

    world.add_account("olga", json!({ "web": "operator" })).await;
    send(admin, "PATCH /api/schedules/a", &json!({ "owner": "olga" }), 200).await;
    assert_eq!(run("one").await.1, json!({ "kind": "job", "job": 1, "replayed": true }));

    assert_refused(admin, "POST /api/schedules/a/run", NO_BODY, 400, "`x` is required").await;
    assert_refused(
        admin,
        "POST /api/schedules/a/run",
        &json!({ "values": { "y": "1" } }),
        400,
        "it has x",
    )
    .await;
    assert_refused(
        admin,
        "POST /api/schedules/a/run",
        &json!({ "x": "1" }),
        400,
        "the body of a run",
    )
    .await;

    schedule["name"] = "timed".into();
    schedule["cron"] = EVERY_SECOND.into();
    schedule["zone"] = "UTC".into();
    assert_refused(admin, "POST /api/schedules", &schedule, 400, "nobody to ask").await;
}

#[test]
fn a_value_in_env_is_shown_only_if_its_author_says_so() {
    for (declaration, hides_values, hides_default) in [
        (json!("a"), true, true),
        (
            json!({ "default": "a", "description": "a token", "pattern": ".*" }),
            true,
            false,
        ),
        (json!({ "default": "a", "secret": false }), false, false),
        (json!({ "default": "a", "choices": ["a"] }), false, false),
    ] {
        let action = json!({ "exec": { "command": ["true"], "env": { "A": "{{x}}" } } });
        let template = JobTemplate::parse(&with_parameter(&declaration, &action))
            .unwrap()
            .unwrap();
        assert_eq!(
            (template.is_hidden("x"), template.hides_default("x")),
            (hides_values, hides_default),
            "{declaration}"
        );
    }
}

#[tokio::test]
async fn usual_patterns_are_accepted_and_those_of_a_job_have_one_limit() {
    let data = tempfile::tempdir().unwrap();
    let server = crate::support::start_server(data.path()).await;
    let client = crate::support::ApiClient::log_in_as_admin(&server, data.path()).await;
    crate::batches::enrol_host(&client, "h1", "web").await;
    let schedule = |name: &str, count: usize, pattern: &str| {
        let mut job = job("h1");
        for number in 0..count {
            job["parameters"][format!("p{number}")] = json!({ "pattern": pattern, "default": "Größe" });
        }
        json!({ "name": name, "job": job })
    };

    send(
        &client,
        "POST /api/schedules",
        &schedule("names", 100, r"[\w.-]{1,253}"),
        201,
    )
    .await;
    let too_many = schedule("many", 1000, r"\w{1,255}");
    assert_refused(
        &client,
        "POST /api/schedules",
        &too_many,
        400,
        "more than 50000 characters",
    )
    .await;

    send(
        &client,
        "POST /api/schedules",
        &schedule("odd", 1, "\\w+|\u{1b}\n"),
        201,
    )
    .await;
    let values = json!({ "values": { "p0": "a b" } });
    assert_refused(&client, "POST /api/schedules/odd/run", &values, 400, r"\w+|\u{1b}\n").await;

    // Windows PowerShell begins a file with a byte order mark.
    let marked = format!("\u{feff}{}", schedule("marked", 1, r"\w+"));
    assert_eq!(
        client
            .send_bytes("POST", "/api/schedules", marked.as_bytes())
            .await
            .status,
        201
    );

    let mut undeclared = json!({ "name": "typo", "job": job("h1") });
    undeclared["job"]["stage"][0]["exec"] = json!({ "command": ["echo", "{{svc}}"] });
    assert_refused(
        &client,
        "POST /api/schedules",
        &undeclared,
        400,
        "`{{svc}}` is not declared",
    )
    .await;
    server.end().await;
}

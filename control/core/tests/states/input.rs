//! Tests how the jobs that users write are read, and that wrong ones are refused with a remedy.

use std::collections::BTreeMap;

use hearsay_control::engine::{Problem, Request};
use hearsay_control::model::job::NewJob;

use crate::World;

#[test]
fn wrong_jobs_are_refused_with_a_remedy() {
    let mut world = World::new(2);
    let labels = BTreeMap::from([("role".to_owned(), "front".to_owned())]);
    world
        .request(Request::Label {
            who: "ivan".to_owned(),
            host: "h2".to_owned(),
            labels,
        })
        .unwrap();

    for (on, command, expected) in [
        (
            "h1,h7",
            "['true']",
            "stage 1: there is no host h7: `hearsay host ls` lists the hosts, `hearsay host add` adds one",
        ),
        (
            "web-*",
            "['true']",
            "stage 1: no host fits `web-*`: `hearsay host ls` lists the hosts with their labels",
        ),
        (
            "role=back",
            "['true']",
            "stage 1: no host fits `role=back`: `hearsay host ls` lists the hosts with their labels",
        ),
        (
            "role=front",
            "[]",
            "stage 1: `command` is empty: name a program, such as [\"uname\", \"-r\"]",
        ),
        (
            "h*",
            "['a\\u0000b']",
            "stage 1: `command` has the character U+0000: remove it",
        ),
    ] {
        let command = command.replace('\'', "\"");
        let refusal = world
            .submit(&format!(
                "stage = [{{ on = '{on}', exec = {{ command = {command} }} }}]"
            ))
            .unwrap_err();
        assert_eq!((refusal.problem, refusal.detail.as_str()), (Problem::Invalid, expected));
    }

    let job = world.submit_exec("role=front", "");
    assert_eq!(world.server.store.saved_job(job).tasks.len(), 1);
}

#[test]
fn wrong_files_are_refused_with_a_remedy() {
    let mut world = World::new(1);
    for (file, expected) in [
        (
            "to = 'motd', content = ''",
            "`to` is \"motd\": write the whole path of a file, such as /etc/motd",
        ),
        (
            "to = '/etc/', content = ''",
            "`to` is \"/etc/\": write the whole path of a file, such as /etc/motd",
        ),
        ("to = '/etc/motd'", "the file has no `content`"),
        (
            "to = '/a', from = 'a'",
            "only `hearsay job submit` reads `from`: send the text as `content`",
        ),
        (
            "to = '/a', content = '', mode = 'rw'",
            "`mode` is \"rw\": write octal digits, such as \"640\"",
        ),
    ] {
        let refusal = world
            .submit(&format!("stage = [{{ on = 'all', file = {{ {file} }} }}]"))
            .unwrap_err();
        assert_eq!(refusal.detail, format!("stage 1: {expected}"));
    }
}

#[test]
fn a_command_becomes_a_job() {
    for (command, expected) in [
        (
            r#""command":"restart","service":"nginx""#,
            r#"{"exec":{"command":["systemctl","restart","--","nginx"]}}"#,
        ),
        (
            r#""command":"kill","process":"812""#,
            r#"{"exec":{"command":["sh","-c","kill \"$1\"","kill","812"]}}"#,
        ),
        (
            r#""command":"configure","file":{"to":"/etc/motd","content":"hello"}"#,
            r#"{"file":{"to":"/etc/motd","content":"hello"}}"#,
        ),
        (r#""command":"reboot""#, r#"{"reboot":{}}"#),
    ] {
        let job: NewJob = serde_json::from_str(&format!(r#"{{{command},"on":"h1"}}"#)).unwrap();
        assert_eq!((job.stage.len(), job.stage[0].action.to_json().as_str()), (1, expected));
    }

    let job: NewJob = serde_json::from_str(r#"{"command":"update","package":"nginx","on":"h1"}"#).unwrap();
    assert_eq!((job.name.as_str(), job.exclusive), ("update nginx", Some(true)));

    for (command, expected) in [
        (
            r#""command":"restrat","service":"nginx""#,
            "unknown variant `restrat`, expected one of `start`",
        ),
        (r#""command":"restart""#, "missing field `service`"),
        (r#""command":"reboot","service":"nginx""#, "unknown field `service`"),
        (
            r#""stages":[]"#,
            "unknown field `on`: a job has `name`, `exclusive` and `stage`",
        ),
    ] {
        let error = serde_json::from_str::<NewJob>(&format!(r#"{{{command},"on":"h1"}}"#))
            .unwrap_err()
            .to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_job_file_with_an_unknown_key_or_without_an_action_is_refused() {
    for (stage, expected) in [
        (
            "on = 'all', paralel = 1, exec = { command = ['true'] }",
            "unknown field `paralel`",
        ),
        ("on = 'all'", "a stage needs an action"),
        (
            "on = 'all', reboot = {}, exec = { command = ['true'] }",
            "a stage has one action: write a stage for each",
        ),
        (
            "on = 'all', timeout = '5 moments', exec = { command = ['true'] }",
            "`5 moments` is not a duration such as 30s, 5m, 1h or 2d",
        ),
        ("on = 'h1,,h2', exec = { command = ['true'] }", "`on` has an empty part"),
    ] {
        let error = toml::from_str::<NewJob>(&format!("stage = [{{ {stage} }}]"))
            .unwrap_err()
            .to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_job_has_the_same_form_in_json_and_in_a_file() {
    let job: NewJob = toml::from_str(
        "name = 'rollout'\n\
         stage = [{ on = 'role=front,h*', parallel = 1, timeout = '90s', exec = { command = ['true'] } }]",
    )
    .unwrap();

    let json = serde_json::to_string(&job).unwrap();
    let stage = r#"{"on":"role=front,h*","parallel":1,"tolerate":0,"timeout":"90s","exec":{"command":["true"]}}"#;
    assert_eq!(json, format!(r#"{{"name":"rollout","stage":[{stage}]}}"#));

    assert_eq!(serde_json::from_str::<NewJob>(&json).unwrap(), job);
}

//! Sends random secrets through each way into a command, which prints them in many spellings with real programs.
//! Neither the output, nor a webhook, nor a file of the server may have any of those.

use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::sync::mpsc;

use hearsay_testing::TIMEOUT;
use proptest::prelude::*;
use proptest::test_runner::{Config, TestRunner};

use crate::jobs::Demo;

/// A Python program that prints its argument as libraries spell it, one spelling on each line.
const LIBRARY_SPELLINGS: &str = r#"
import base64, json, shlex, sys, urllib.parse as url
value = sys.argv[1]
print(url.quote(value), url.quote(value, safe=""), url.quote_plus(value), shlex.quote(value), sep="\n")
print(json.dumps(value), json.dumps(value, ensure_ascii=False), sep="\n")
for user in "", "a:", "ab:", "abc:":
    print(base64.b64encode((user + value).encode()).decode())
print(base64.urlsafe_b64encode(("a:" + value + "@db").encode()).decode())
"#;

/// Prints the secret in `PW`, or else that on standard input, and fails so that a webhook hears of the job.
const SCRIPT: &str = r#"#!/bin/bash
export PW=${PW-$(cat)}
printf '%s\n%q\n' "$PW" "$PW"
export -p | grep '^declare -x PW='
(set -x; test -n "$PW") 2>&1
echo "$PW" | base64 -w0; echo
python3 "$1" "$PW"
exit 1
"#;

/// Each line gives the secret in the file `value` to the script in another way.
const WAYS: [&str; 6] = [
    r#"PW=$(cat value) hearsay exec --on h1 --secret-env PW --script spell.sh -- $PWD/spell.py"#,
    "hearsay secret set pw <value; hearsay exec --on h1 --secret PW=pw --script spell.sh -- $PWD/spell.py",
    "hearsay exec --on h1 --env-file $PWD/env --script spell.sh -- $PWD/spell.py",
    "hearsay batch run --on h1 --count 1 --secret PW=pw --script spell.sh -- $PWD/spell.py",
    r#"hearsay job submit job.toml --param "pw=$(cat value)""#,
    r#"hearsay schedule run saved --param "pw=$(cat value)""#,
];

/// The part of each secret by which a leak is recognised, in any spelling but base64.
const MARK: &str = "s3cr3t";

/// Starts a receiver for webhooks, and returns its port and the requests that it gets.
fn receive_webhooks() -> (u16, mpsc::Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let (sender, requests) = mpsc::channel();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let mut request = Vec::new();
            let mut chunk = [0; 4096];
            while !request.ends_with(b"}")
                && let Ok(length @ 1..) = stream.read(&mut chunk)
            {
                request.extend(&chunk[..length]);
            }
            let _ = stream.write_all(b"HTTP/1.1 204 No Content\r\nconnection: close\r\n\r\n");
            let _ = sender.send(String::from_utf8_lossy_owned(request));
        }
    });
    (port, requests)
}

#[test]
fn no_spelling_of_a_secret_leaves_its_host() {
    if !hearsay_testing::require(&[hearsay_testing::need::PYTHON]) {
        return;
    }
    let demo = Demo::up("1");
    let (port, webhooks) = receive_webhooks();
    demo.0.write("spell.sh", SCRIPT);
    let python = demo.0.write("spell.py", LIBRARY_SPELLINGS);
    demo.0.write(
        "job.toml",
        &format!(
            "parameters.pw.secret = true\n[[stage]]\non = 'h1'\n\
             exec = {{ script_file = 'spell.sh', args = ['{python}'], stdin = '{{{{pw}}}}' }}\n"
        ),
    );
    demo.bash_ok(&format!(
        "hearsay webhook add all http://127.0.0.1:{port}/; hearsay schedule add saved --job job.toml"
    ));

    let character = "([ -~]|[\"'\\\\$`%+&/@ ]|[\t\u{1}\u{1b}\u{7f}äЯ€😀])";
    let secrets = proptest::string::string_regex(&format!("x{character}{{0,8}}{MARK}{character}{{3,12}}z")).unwrap();
    let config = Config {
        cases: hearsay_testing::size(4, 100),
        max_shrink_iters: 0,
        failure_persistence: None,
        ..Config::default()
    };

    let checked = TestRunner::new(config).run(&secrets, |secret| {
        demo.0.write("value", &secret);
        demo.0
            .write("env", &format!("PW='{}'\n", secret.replace('\'', r"'\''")));
        let spellings = demo.bash("LANG=C.UTF-8 bash spell.sh spell.py <value").stdout;

        let mut seen = String::new();
        for way in WAYS {
            let ended = demo.bash(way);
            let masked_lines = ended.stdout.lines().filter(|line| line.contains("***")).count();
            prop_assert_eq!(masked_lines, spellings.lines().count(), "{}: {:?}", way, ended);
            seen += &(ended.stdout + &ended.stderr + &webhooks.recv_timeout(TIMEOUT).unwrap());
        }

        seen += &demo
            .bash("hearsay history; find demo/server demo/server.log -type f -exec cat {} + | tr -cd ' -~'")
            .stdout;
        for spelling in spellings.lines().chain([MARK]) {
            prop_assert!(!seen.contains(spelling), "{} has leaked", spelling);
        }
        Ok(())
    });
    checked.unwrap();
}

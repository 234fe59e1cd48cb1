//! Drives headless Chromium through the DevTools protocol, so that tests can use a web UI as a person does: by reading,
//! clicking and typing. The tests in this file check the files of the server's web UI, and its implementation of
//! SHA-256.

use std::collections::BTreeSet;
use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{ChildStdin, ChildStdout, Command, Stdio};
use std::time::Duration;

use hearsay_testing::http::{self, Request};
use hearsay_testing::{need, require, until, within};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::{Process, hearsay};

/// The longest wait for a page to show something. It allows for the 15 s after which a host counts as dead.
const PAGE_TIMEOUT: Duration = Duration::from_secs(40);

/// A Chromium process with one open page.
pub(crate) struct Browser {
    /// The pipe that carries DevTools commands to the browser.
    command_pipe: ChildStdin,
    /// The pipe that carries the browser's responses and events.
    response_pipe: BufReader<ChildStdout>,
    /// The DevTools session of the page. It is `None` only while `open` is running.
    session: Option<String>,
    /// The id of the last command.
    last_command_id: u64,
    _process: Process,
    _folder: TempDir,
}

impl Browser {
    /// Starts a browser, and opens the URL `address`. The test must first have checked `need::CHROMIUM`.
    pub(crate) fn open(address: &str) -> Self {
        let folder = TempDir::new().unwrap();
        // Chromium reads commands from file descriptor 3 and writes responses to file descriptor 4. The shell connects
        // these to the child's standard input and output.
        let script = "exec chromium --remote-debugging-pipe \"$@\" 3<&0 4>&1 </dev/null >/dev/null 2>&1";
        let mut command = Command::new("sh");
        command.args([
            "-c",
            script,
            "sh",
            "--headless",
            "--no-sandbox",
            "--disable-gpu",
            "--no-first-run",
        ]);
        command.args(["--disable-background-networking", "--disable-component-update"]);
        command.arg(format!("--user-data-dir={}", folder.path().display()));

        let mut process = Process(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap());
        let mut browser = Self {
            command_pipe: process.0.stdin.take().unwrap(),
            response_pipe: BufReader::new(process.0.stdout.take().unwrap()),
            session: None,
            last_command_id: 0,
            _process: process,
            _folder: folder,
        };

        let target = browser.send_command("Target.createTarget", &json!({ "url": address }))["targetId"].take();
        let attached = browser.send_command("Target.attachToTarget", &json!({ "targetId": target, "flatten": true }));
        browser.session = Some(attached["sessionId"].as_str().unwrap().to_owned());
        browser
    }

    /// Sends a DevTools command, and returns its result. Events that arrive in the meantime are skipped.
    fn send_command(&mut self, method: &str, parameters: &Value) -> Value {
        self.last_command_id += 1;
        let mut command = json!({ "id": self.last_command_id, "method": method, "params": parameters });
        if let Some(session) = &self.session {
            command["sessionId"] = session.as_str().into();
        }
        // A NUL byte ends each message, in both directions.
        self.command_pipe.write_all(format!("{command}\0").as_bytes()).unwrap();

        loop {
            let mut response = Vec::new();
            self.response_pipe.read_until(0, &mut response).unwrap();
            assert_eq!(response.pop(), Some(0), "the browser has ended");

            let mut response: Value = serde_json::from_slice(&response).unwrap();
            if response["id"] == self.last_command_id {
                assert!(response["error"].is_null(), "{method}: {response}");
                return response["result"].take();
            }
        }
    }

    /// Runs a script on the page, and returns its value.
    fn evaluate(&mut self, script: &str) -> Value {
        let parameters = json!({ "expression": script, "returnByValue": true, "awaitPromise": true });
        let mut response = self.send_command("Runtime.evaluate", &parameters);
        response["result"]["value"].take()
    }

    /// Waits until the page shows `text`, or until it no longer does if `is_present` is false.
    #[track_caller]
    pub(crate) fn wait_for_presence(&mut self, text: &str, is_present: bool) {
        let what = format!("{text:?} {} the page", if is_present { "on" } else { "gone from" });
        let page = || {
            self.evaluate("document.body.innerText")
                .as_str()
                .unwrap_or_default()
                .to_owned()
        };
        within(PAGE_TIMEOUT, &what, page, |page| page.contains(text) == is_present);
    }

    /// Waits until the page shows `text`.
    #[track_caller]
    pub(crate) fn wait_for_text(&mut self, text: &str) {
        self.wait_for_presence(text, true);
    }

    /// Waits for an enabled link or button whose first line is `text`, and clicks on it.
    pub(crate) fn click(&mut self, text: &str) {
        let script = format!(
            "(() => {{ const found = [...document.querySelectorAll('a, button')].find(it => \
             it.innerText.split('\\n')[0].trim() === {}
                && !it.disabled); found?.click(); return !!found }})()",
            json!(text)
        );
        until(&format!("a link or button {text:?}"), || self.evaluate(&script) == true);
    }

    /// Waits for the form field with this name, and sets its value to `text`.
    pub(crate) fn fill_field(&mut self, name: &str, text: &str) {
        let script = format!(
            "(() => {{ const field = document.querySelector('[name={name}]'); if (!field) return false
                field.value = {}; field.dispatchEvent(new Event('input'))
                field.dispatchEvent(new Event('change')); return true }})()",
            json!(text)
        );
        until(&format!("the field {name}"), || self.evaluate(&script) == true);
    }
}

/// A demo cluster with a server and one host, which is stopped when this value is dropped.
struct WebDemo(TempDir);

impl WebDemo {
    fn start() -> Self {
        let demo = Self(TempDir::new().unwrap());
        demo.run_demo_command(&["up", "1"]);
        demo
    }

    /// Runs a subcommand of `hearsay demo`, which must succeed.
    fn run_demo_command(&self, arguments: &[&str]) {
        let login = self.0.path().join("login.toml");
        let output = hearsay(&["demo"])
            .args(arguments)
            .env("HEARSAY_LOGIN", login)
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
    }

    /// Returns the address of the server's web UI.
    fn address(&self) -> String {
        let ports = fs::read_to_string(self.0.path().join("demo/ports")).unwrap();
        format!("127.0.0.1:{}", ports.split(' ').next().unwrap())
    }
}

impl Drop for WebDemo {
    fn drop(&mut self) {
        self.run_demo_command(&["down"]);
    }
}

#[test]
fn every_file_that_the_page_names_is_served() {
    let demo = WebDemo::start();
    let mut pending = vec![String::new()];
    let mut served = BTreeSet::new();

    while let Some(file) = pending.pop() {
        if !served.insert(file.clone()) {
            continue;
        }

        let response = Request::new("GET", &format!("/{file}")).send(http::connect(demo.address()));
        assert_eq!(
            response.status, 200,
            "/{file} is missing in control/server/src/page.rs: {response:?}"
        );

        // These patterns find the imports, style sheets and scripts that the file refers to.
        for (before, after) in [
            (" from './", '\''),
            ("\"stylesheet\" href=\"", '"'),
            ("\"module\" src=\"", '"'),
        ] {
            pending.extend(
                response
                    .body
                    .split(before)
                    .skip(1)
                    .map(|rest| rest.split(after).next().unwrap().to_owned()),
            );
        }
    }

    for file in ["updates.css", "sha256.js", "vendor/vue.js"] {
        assert!(served.contains(file), "nothing names {file}: {served:?}");
    }
}

#[test]
fn the_page_computes_sha256_in_pieces_of_any_size() {
    if !require(&[need::CHROMIUM]) {
        return;
    }

    let demo = WebDemo::start();
    let mut page = Browser::open(&format!("http://{}/", demo.address()));
    page.wait_for_text("Log in");

    // These are the example vectors of NIST. The padding of the third needs a block of its own.
    let two_blocks = "abcdbcdecdefdefgefghfghighijhijkijkljklmklmnlmnomnopnopq";
    for (text, times, digest) in [
        (
            "",
            1,
            "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855",
        ),
        (
            "abc",
            1,
            "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad",
        ),
        (
            two_blocks,
            1,
            "248d6a61d20638b8e5c026930c3e6039a33ce45964ff2167f6ecedd419db06c1",
        ),
        (
            "a",
            1_000_000,
            "cdc76e5c9914fb9281a1c7e284d73e67f1809a48a497200e046d39ccc7112cd0",
        ),
    ] {
        for piece in [1, 63, 64, 65, 1000] {
            let script = format!(
                "import('./sha256.js').then(({{ Sha256 }}) => {{
                    const [sum, bytes] = [new Sha256(), new TextEncoder().encode('{text}'.repeat({times}))]
                    for (let at = 0; at < bytes.length; at += {piece}) sum.add(bytes.subarray(at, at + {piece}))
                    return sum.finish() }})"
            );
            assert_eq!(
                page.evaluate(&script),
                digest,
                "{times} times {text:?} in pieces of {piece}"
            );
        }
    }
}

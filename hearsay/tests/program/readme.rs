//! Runs the commands of the README and of `docs/agent.md`, and compares their output with what those pages show. Only
//! the addresses and the temporary folder are replaced.

use std::path::Path;

use hearsay_testing::{need, require};

use crate::support::{Sandbox, clean_command};

#[test]
fn three_agents_on_one_machine() {
    let section = read_section("README.md", "Library and agent");
    let rest = run_agents(&section, 80);
    assert!(rest.is_empty(), "the README does not show {rest:?}");
}

#[test]
fn python_and_a_query_handler_use_the_agents() {
    if !require(&[need::PYTHON]) {
        return;
    }
    let section = read_section("docs/agent.md", "From the shell and from Python");
    // The Python block becomes a shell block that passes the code to `python3`.
    let section = section
        .replace("```python\n", "```sh\npython3 - <<'END'\n")
        .replace("break\n```", "break\nEND\n```");

    let rest = run_agents(&section, 82);
    let [responder, load] = &rest[..] else {
        panic!("no response to the query: {rest:?}")
    };
    assert!(responder == "n2" && load.parse::<f64>().is_ok(), "{rest:?}");
}

#[test]
fn a_command_on_the_hosts_of_the_demo() {
    let section = read_section("README.md", "Control plane");
    let sandbox = Sandbox::new(81);
    let (out, error) = run_script(&code_blocks(&section, "sh"), &sandbox);

    // The hosts answer in any order.
    let sorted = |text: &str| {
        let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
        lines.sort();
        lines
    };
    let kernel = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap();
    let expected = code_blocks(&section, "text").replace("6.1.0-28-amd64", kernel.trim());
    let (_, out) = out
        .split_once("/first-password\n")
        .unwrap_or_else(|| panic!("the demo says nothing: {error}"));
    assert_eq!(sorted(out), sorted(&expected), "{error}");
}

/// Runs the commands of a section on 127.0.`net`.x, and asserts that the output begins with the text that the section
/// shows. Returns the remaining words of the output.
fn run_agents(section: &str, net: u8) -> Vec<String> {
    let sandbox = Sandbox::new(net);
    let localize = |text: String| {
        text.replace("127.0.0.", &format!("127.0.{net}."))
            .replace("/tmp/", &format!("{}/", sandbox.path("").display()))
    };

    let (out, error) = run_script(&localize(code_blocks(section, "sh")), &sandbox);
    eprint!("{error}");

    // Words are compared because the column widths of the table depend on the addresses. Words with two colons are left
    // out, because each line of `watch` begins with the time.
    let words = |text: &str| -> Vec<String> {
        text.split_whitespace()
            .filter(|word| word.matches(':').count() != 2)
            .map(str::to_owned)
            .collect()
    };

    let expected = words(&localize(code_blocks(section, "text")));
    let mut printed = words(&out);
    let rest = printed.split_off(expected.len().min(printed.len()));
    assert_eq!(printed, expected);
    rest
}

/// Returns the section with the heading `title` from a Markdown page, whose path is relative to the repository.
fn read_section(page: &str, title: &str) -> String {
    let text = std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(page)).unwrap();
    let (_, section) = text.split_once(&format!("## {title}\n")).unwrap();
    section.split_once("\n## ").unwrap().0.to_owned()
}

/// Returns the joined text of all code blocks in a language, such as `sh`.
fn code_blocks(section: &str, language: &str) -> String {
    let opening_fence = format!("```{language}\n");
    section
        .split(&opening_fence)
        .skip(1)
        .map(|rest| rest.split("```").next().unwrap())
        .collect()
}

/// Runs a script with the built `hearsay` first in `PATH`, and returns its standard output and standard
/// error. Lines with `cargo install` are skipped.
fn run_script(script: &str, sandbox: &Sandbox) -> (String, String) {
    let script = script
        .lines()
        .filter(|line| !line.starts_with("cargo install"))
        .map(|line| format!("{line}\n"))
        .collect::<String>();

    let program_folder = Path::new(env!("CARGO_BIN_EXE_hearsay")).parent().unwrap();
    let path = format!("{}:{}", program_folder.display(), std::env::var("PATH").unwrap());

    // When the time is up, `timeout` also stops any agent that the script has left running.
    let mut shell = clean_command("timeout");
    shell
        .args(["60", "bash", "-c", &script])
        .env("PATH", path)
        .env("HEARSAY_LOGIN", sandbox.path("login.toml"));
    let output = shell.output().unwrap();
    (
        String::from_utf8(output.stdout).unwrap(),
        String::from_utf8(output.stderr).unwrap(),
    )
}

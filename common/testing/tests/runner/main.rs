//! Tests `.ci/long`, the runner of the slow checks, with small check scripts that the tests write.

mod due;
mod inputs;
mod watchdog;

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use hearsay_testing::need::GIT_CHECKOUT;
use hearsay_testing::{require, require_that, until};
use tempfile::TempDir;

/// Returns whether this machine has Python 3.11 or later and a Git checkout, which the runner needs.
fn can_run() -> bool {
    let probe = Command::new("python3")
        .args(["-c", "import sys; sys.exit(sys.version_info < (3, 11))"])
        .status();
    require_that(probe.is_ok_and(|status| status.success()), "Python 3.11") && require(&[GIT_CHECKOUT])
}

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../..")
        .canonicalize()
        .unwrap()
}

fn write_script(path: &Path, text: &str) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, format!("#!/usr/bin/env bash\n{text}\n")).unwrap();
    fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
}

/// Runs `command`, and returns its exit code and its standard output followed by its standard error.
fn run(command: &mut Command) -> (i32, String) {
    let output = command.stdin(Stdio::null()).output().unwrap();
    (
        output.status.code().unwrap(),
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap(),
    )
}

/// Returns the rows of the runner's final table, each as the name of a check and the first word of its result.
fn table(output: &str) -> Vec<String> {
    let rows = output.lines().skip_while(|line| !line.starts_with("CHECK ")).skip(1);
    rows.take_while(|row| !row.is_empty())
        .map(|row| row.split_whitespace().take(2).collect::<Vec<_>>().join(" "))
        .collect()
}

fn is_running(pid: &str) -> bool {
    fs::read(format!("/proc/{}/cmdline", pid.trim())).is_ok_and(|arguments| !arguments.is_empty())
}

/// A temporary folder with a Git repository of checks in its subfolder `source`. The checks run in the temporary folder
/// itself, where each appends its name to the file `ran`.
struct Tree(TempDir);

impl Tree {
    /// Creates and commits the checks, each given as its name and the text of its script.
    fn new(checks: &[(&str, &str)]) -> Self {
        let tree = Self(TempDir::new().unwrap());
        for (name, text) in checks {
            tree.write(name, text);
        }
        fs::create_dir(tree.0.path().join("tmp")).unwrap();

        let commit = "git init -q && git add . && git -c user.name=test -c user.email=test@localhost commit -qm checks";
        let mut git = Command::new("sh");
        git.args(["-c", commit])
            .current_dir(tree.0.path().join("source"))
            .env("GIT_CONFIG_GLOBAL", "/dev/null");
        assert_eq!(run(&mut git).0, 0);

        tree
    }

    /// Writes the script of the check `name`, with the header that the runner requires.
    fn write(&self, name: &str, text: &str) {
        let path = self.0.path().join(format!("source/checks/{name}.sh"));
        write_script(&path, &format!("# A check.\n# minutes: 1\necho {name} >>ran\n{text}"));
    }

    /// Prepares a command that runs `.ci/long` on this repository.
    fn long(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(repository().join(".ci/long"));
        let folder = self.0.path();
        command
            .arg("--repository")
            .arg(folder.join("source"))
            .args(arguments)
            .current_dir(folder);
        command
            .env("TMPDIR", folder.join("tmp"))
            .env("CARGO_TARGET_DIR", folder.join("target"));
        command.env_remove("HEARSAY_CI_STRICT");
        command
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.0.path().join(file)).unwrap_or_default()
    }
}

#[test]
fn the_table_tells_passed_failed_and_skipped_apart() {
    if !can_run() {
        return;
    }

    let tree = Tree::new(&[
        ("a/bad", "exit 3"),
        ("a/good", ""),
        ("b/partly", "echo 'SKIPPED: needs a tape drive'"),
    ]);
    let (code, output) = run(&mut tree.long(&[]));
    assert_eq!(
        table(&output),
        ["a/bad failed", "a/good passed", "b/partly skipped"],
        "{output}"
    );
    assert!(
        code == 1 && output.contains("1 passed, 1 failed, 1 skipped"),
        "{output}"
    );

    assert_eq!(run(&mut tree.long(&["a/good", "b"])).0, 0);
    assert_eq!(run(tree.long(&["b"]).env("HEARSAY_CI_STRICT", "1")).0, 1);
    let (code, output) = run(&mut tree.long(&["a/god"]));
    assert!(code == 2 && output.contains("only: a/bad a/good"), "{output}");
}

#[test]
fn jobs_run_side_by_side_and_count_for_a_later_run() {
    if !can_run() {
        return;
    }

    // Each of the two checks waits for the other to start, so they pass only if they run at the same time.
    let meet = |other| format!("timeout 30 sh -c 'until grep -q {other} ran; do sleep 0.1; done'");
    let tree = Tree::new(&[("a/one", &meet("two")), ("a/two", &meet("one")), ("b/bad", "exit 3")]);

    let (code, output) = run(&mut tree.long(&["--jobs", "2"]));
    assert_eq!(
        table(&output),
        ["a/one passed", "a/two passed", "b/bad failed"],
        "{output}"
    );
    assert_eq!(
        (
            code,
            run(&mut tree.long(&["--resume", "a"])).0,
            tree.read("ran").lines().count()
        ),
        (1, 0, 3)
    );
    assert_eq!(run(&mut tree.long(&["--jobs", "0"])).0, 2);
}

#[test]
fn a_failure_or_skip_counts_although_the_script_goes_on() {
    if !can_run() {
        return;
    }

    let script = |text| format!(". '{}/checks/lib/common.sh'\n{text}", repository().display());
    let tree = Tree::new(&[
        ("a/background", &script("fail late & wait")),
        ("a/quiet", &script("quietly skip 'needs a tape drive'")),
        ("a/substitution", &script("echo \"$(fail 'no response')\"")),
    ]);

    let (code, output) = run(&mut tree.long(&[]));
    assert_eq!(
        table(&output),
        ["a/background failed", "a/quiet skipped", "a/substitution failed"],
        "{output}"
    );
    assert_eq!(code, 1);
}

#[test]
fn a_mistake_in_a_check_or_an_option_is_named_before_anything_runs() {
    if !can_run() {
        return;
    }

    for (mistake, message) in [
        ("echo '# need: isolated' >>x.sh", "x.sh has the unknown field '# need:'"),
        (
            "echo '#Programs: hearsay' >>x.sh",
            "x.sh has the unknown field '#Programs:'",
        ),
        ("chmod -x x.sh", "x.sh has the header of a check, but is not executable"),
        ("cp x.sh x.py", "are both called a/x"),
        (r"sed -i 's/$/\r/' x.sh", "x.sh has a byte order mark or CRLF"),
        (
            r"sed -i '1s/^/\xef\xbb\xbf/' x.sh",
            "x.sh has a byte order mark or CRLF",
        ),
        (
            r"sed -i '2s/$/\xe9/' x.sh && cp x.sh x.sh~",
            "no check uses the program 'hersay', only: hearsay",
        ),
    ] {
        let tree = Tree::new(&[("a/x", "# programs: hearsay")]);
        let folder = tree.0.path().join("source/checks/a");
        assert_eq!(run(Command::new("sh").args(["-c", mistake]).current_dir(folder)).0, 0);

        let (code, output) = run(&mut tree.long(&["--program", "hersay=/bin/sh", "source/checks/a/x.sh"]));
        assert!(
            code == 2 && output.contains(message) && tree.read("ran").is_empty(),
            "{mistake}: {output}"
        );
    }
}

#[test]
fn a_check_does_not_pass_without_its_program_or_with_an_unknown_need() {
    if !can_run() {
        return;
    }

    let tree = Tree::new(&[("a/need", "# needs: dokcer"), ("a/program", "# programs: unknown")]);
    let (code, output) = run(&mut tree.long(&[]));
    // The result `not` is the first word of "not run".
    assert_eq!(
        table(&output),
        ["programs/unknown failed", "a/need failed", "a/program not"],
        "{output}"
    );
    assert_eq!((code, tree.read("ran")), (1, String::new()));
}

#[test]
fn a_run_resumes_only_after_whole_checks_of_the_same_sources() {
    if !can_run() {
        return;
    }

    let tree = Tree::new(&[
        ("a/first", ""),
        ("a/second", "[ -e mended ] || { touch mended; exit 1; }"),
    ]);
    // Runs the runner, and returns the names of the checks that it ran.
    let ran = |arguments: &[&str]| {
        fs::write(tree.0.path().join("ran"), "").unwrap();
        run(&mut tree.long(arguments));
        tree.read("ran")
    };

    assert_eq!(ran(&["a/first", "--", "one-part"]), "a/first\n");
    assert_eq!(ran(&["--resume"]), "a/first\na/second\n");
    assert_eq!(ran(&["--resume"]), "a/second\n");
    assert_eq!(ran(&["--resume"]), "");

    tree.write("a/first", "# Changed, and not committed.");
    assert_eq!(ran(&["--resume"]), "a/first\n");
}

#[test]
fn a_process_that_is_left_behind_fails_its_check_and_is_ended() {
    if !can_run() {
        return;
    }

    let tree = Tree::new(&[("a/untidy", "(cd / && exec env -i setsid sleep 600) &\necho $! >pid")]);
    let (code, output) = run(&mut tree.long(&[]));
    assert!(
        code == 1 && output.contains("left behind: process sleep 600"),
        "{output}"
    );
    assert!(!is_running(&tree.read("pid")));
}

#[test]
fn a_running_check_is_left_alone_and_one_of_a_killed_runner_is_cleaned_up() {
    if !can_run() {
        return;
    }

    let tree = Tree::new(&[
        ("a/first", ""),
        ("a/slow", "[ -e pid ] || { echo $$ >pid; exec sleep 600; }"),
        ("b/c", ""),
    ]);
    let mut runner = tree.long(&["a"]).stdout(Stdio::null()).spawn().unwrap();
    until("the slow check runs", || tree.read("pid").ends_with('\n'));

    assert_eq!(run(&mut tree.long(&["b"])).0, 0);
    assert!(is_running(&tree.read("pid")));

    runner.kill().unwrap();
    runner.wait().unwrap();
    let (code, output) = run(&mut tree.long(&["--resume"]));
    assert!(code == 0 && !is_running(&tree.read("pid")), "{output}");
    assert_eq!(tree.read("ran"), "a/first\na/slow\nb/c\na/slow\n");
    assert_eq!(fs::read_dir(tree.0.path().join("tmp")).unwrap().count(), 0);
}

//! Tests which checks a change makes due, in small repositories that the tests write.

use std::fs;
use std::process::Command;

use crate::{Tree, can_run, run};

impl Tree {
    fn put(&self, file: &str, text: &str) {
        let path = self.0.path().join("source").join(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    fn pass_all(&self) {
        let (code, output) = run(&mut self.long(&["--resume"]));
        assert_eq!(code, 0, "{output}");
        assert_eq!(self.due(), [""; 0]);
    }

    /// Returns the checks that `--list` shows as due, each as `NAME: REASON`.
    fn due(&self) -> Vec<String> {
        let (code, output) = run(&mut self.long(&["--list"]));
        assert_eq!(code, 0, "{output}");

        let mut name = "";
        let mut due = Vec::new();
        for line in output.lines() {
            if !line.starts_with(' ') {
                name = line.split(' ').next().unwrap();
            } else if let Some(reason) = line.trim().strip_prefix("due: ") {
                due.push(format!("{name}: {reason}"));
            }
        }
        due
    }

    /// Returns the names of the checks that are due while a file has another text, with spaces between them.
    fn due_with(&self, file: &str, text: &str) -> String {
        let before = self.read(&format!("source/{file}"));
        self.put(file, text);
        let due = self.due();
        self.put(file, &before);

        let names: Vec<&str> = due.iter().map(|line| line.split(':').next().unwrap()).collect();
        names.join(" ")
    }

    fn due_after_edit(&self, file: &str) -> String {
        self.due_with(file, &(self.read(&format!("source/{file}")) + "\n"))
    }
}

#[test]
fn the_list_says_why_a_check_is_due_with_and_without_git() {
    if !can_run() {
        return;
    }

    let tree = Tree::new(&[
        ("a/bad", "echo 'FAILED: no response'"),
        ("a/good", ": docs/page.md"),
        ("a/new", ""),
    ]);
    tree.put("docs/page.md", "Before.");
    run(&mut tree.long(&["a/bad", "a/good"]));
    assert_eq!(tree.due(), ["a/bad: failed: no response", "a/new: never passed"]);

    fs::remove_dir_all(tree.0.path().join("source/.git")).unwrap();
    assert_eq!(tree.due().len(), 2);
    tree.put("docs/page.md", "After.");
    assert_eq!(tree.due()[1], "a/good: docs/page.md changed");
    fs::remove_file(tree.0.path().join("source/docs/page.md")).unwrap();
    assert_eq!(tree.due()[1], "a/good: docs/page.md changed");
}

#[test]
fn a_check_is_due_after_an_edit_of_what_it_or_its_helpers_name() {
    if !can_run() {
        return;
    }

    let tree = Tree::new(&[
        (
            "a/argument",
            "guide() {\n    : \"$repository/docs/$1.md\"\n}\nguide one",
        ),
        (
            "a/comment",
            "# docs/one.md explains it.\ntrue || fail 'see docs/two.md'",
        ),
        ("a/declared", "# reads: plans/*.toml"),
        ("a/folder", ": \"$repository/plans\""),
        ("a/helper", ": \"$(dirname \"$0\")/judge.py\""),
    ]);
    tree.put("checks/a/judge.py", "from lib import pages");
    tree.put("checks/lib/pages.py", "PAGE = REPOSITORY / \"docs/two.md\"");
    tree.put("docs/two.md", "See docs/one.md.\n```sh\nexamples/run.sh\n```\n");
    for file in ["docs/one.md", "examples/run.sh", "plans/a.toml", "plans/README.md"] {
        tree.put(file, "");
    }
    tree.pass_all();

    assert_eq!(tree.due_after_edit("docs/one.md"), "a/argument");
    assert_eq!(tree.due_after_edit("examples/run.sh"), "a/helper");
    assert_eq!(tree.due_after_edit("plans/README.md"), "");
    assert_eq!(tree.due_after_edit("plans/new.toml"), "a/declared a/folder");
}

#[test]
fn a_check_is_due_after_an_edit_of_what_its_packages_are_built_from() {
    if !can_run() {
        return;
    }

    let tree = Tree::new(&[
        ("a/app", "# reads: package:app"),
        ("a/tests", "# reads: tests:app/tests/"),
        ("b/other", "# reads: package:other"),
        ("c/undeclared", "true || cargo build"),
    ]);
    let manifest = |name: &str, rest: &str| {
        tree.put(
            &format!("{name}/Cargo.toml"),
            &format!("[package]\nname = '{name}'\nedition = '2024'\n{rest}"),
        );
        tree.put(&format!("{name}/src/lib.rs"), "");
    };
    let lock = |version: &str| {
        let app = "[[package]]\nname = 'app'\nversion = '0.0.0'\ndependencies = ['outer']";
        let outer = "[[package]]\nname = 'outer'\nversion = '1.0.0'\ndependencies = ['inner']";
        format!("{app}\n{outer}\n[[package]]\nname = 'inner'\nversion = '{version}'")
    };
    tree.put("Cargo.toml", "[workspace]\nmembers = ['app', 'base', 'other']");
    tree.put("Cargo.lock", &lock("1.0.0"));
    manifest(
        "app",
        "[dependencies]\nbase.path = '../base'\nouter = '1'\n[dev-dependencies]\nother.path = '../other'",
    );
    manifest("base", "");
    manifest("other", "");
    tree.put(
        "base/src/lib.rs",
        "const PAGE: &str = include_str!(\"../../docs/page.md\");\nmod part;",
    );
    tree.put("base/src/part/mod.rs", "#[cfg(test)]\nmod tests;");
    tree.put("app/tests/plans.rs", "const PLANS: &str = \"../plans\";");
    for file in [
        "docs/page.md",
        "base/README.md",
        "base/src/part/tests.rs",
        "plans/a.toml",
    ] {
        tree.put(file, "");
    }
    tree.pass_all();

    assert_eq!(tree.due_after_edit("docs/page.md"), "a/app a/tests c/undeclared");
    assert_eq!(tree.due_after_edit("other/src/lib.rs"), "a/tests b/other c/undeclared");
    assert_eq!(tree.due_after_edit("plans/a.toml"), "a/tests c/undeclared");
    assert_eq!(tree.due_after_edit("base/README.md"), "c/undeclared");
    assert_eq!(tree.due_after_edit("base/src/part/tests.rs"), "c/undeclared");
    assert_eq!(
        tree.due_with("Cargo.lock", &lock("1.0.1")),
        "a/app a/tests c/undeclared"
    );

    let all = "a/app a/tests b/other c/undeclared";
    let profile = tree.read("source/Cargo.toml") + "\n[profile.release]\nopt-level = 1";
    assert_eq!(tree.due_with("Cargo.toml", &profile), all);
    assert_eq!(tree.due_with("Cargo.toml", "Cargo cannot read this."), all);
}

#[test]
fn a_pass_does_not_count_if_an_input_changed_during_the_run() {
    if !can_run() {
        return;
    }

    let tree = Tree::new(&[
        ("a/editor", "# reads: docs/page.md\necho more >>source/docs/page.md"),
        ("a/other", ""),
    ]);
    tree.put("docs/page.md", "");
    assert_eq!(run(&mut tree.long(&[])).0, 0);
    assert_eq!(tree.due(), ["a/editor: not run: docs/page.md changed during the run"]);
}

#[test]
fn a_check_of_the_last_commit_is_due_when_its_input_gets_committed() {
    if !can_run() {
        return;
    }

    let tree = Tree::new(&[("a/committed", "# reads: uncommitted")]);
    tree.write("a/committed", "# reads: uncommitted\n# Changed.");
    tree.pass_all();

    let mut git = Command::new("git");
    git.args("-c user.name=test -c user.email=test@localhost commit -qam change".split(' '))
        .current_dir(tree.0.path().join("source"))
        .env("GIT_CONFIG_GLOBAL", "/dev/null");
    assert_eq!(run(&mut git).0, 0);
    assert_eq!(tree.due(), ["a/committed: what is not committed changed"]);
}

#[test]
fn a_check_that_declares_a_missing_file_is_refused() {
    if !can_run() {
        return;
    }

    let tree = Tree::new(&[("a/x", "# reads: docs/gone.md")]);
    let (code, output) = run(&mut tree.long(&[]));
    assert!(code == 2 && output.contains("reads 'docs/gone.md'"), "{output}");
}

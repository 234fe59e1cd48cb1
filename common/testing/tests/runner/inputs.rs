//! Tests what the checks of this repository depend on.

use std::collections::BTreeSet;
use std::process::Command;
use std::sync::LazyLock;

use crate::{can_run, repository, run};

/// They run all tests, some of which read the manual.
const WHOLE_SUITE: [&str; 2] = ["sizes/full", "stock/tests"];

/// The output of `.ci/long --inputs`: lines of `CHECK: INPUT`.
static INPUTS: LazyLock<String> = LazyLock::new(|| long("--inputs"));

fn long(option: &str) -> String {
    let (code, output) = run(Command::new(repository().join(".ci/long")).arg(option));
    assert_eq!(code, 0, "{output}");
    output
}

/// Returns the checks that an edit of such a file makes due, apart from those that run all tests.
fn due_after(is_edited: impl Fn(&str) -> bool) -> BTreeSet<&'static str> {
    let pairs = INPUTS.lines().map(|line| line.split_once(": ").unwrap());
    let mut checks: BTreeSet<&str> = pairs.filter(|pair| is_edited(pair.1)).map(|pair| pair.0).collect();
    for check in WHOLE_SUITE {
        assert!(checks.remove(check), "{check} depends on every file");
    }
    checks
}

fn readers(file: &str) -> BTreeSet<&'static str> {
    due_after(|input| input == file)
}

fn area(check: &str) -> &str {
    check.split_once('/').unwrap().0
}

#[test]
fn a_page_makes_only_its_readers_due() {
    if !can_run() {
        return;
    }

    let outside_the_book = |page| Vec::from_iter(readers(page).into_iter().filter(|check| area(check) != "book"));
    assert_eq!(outside_the_book("docs/library/tls.md"), ["agent/tls"]);
    assert_eq!(outside_the_book("docs/control/ftp.md"), ["integrations/ftp"]);
    assert_eq!(outside_the_book("docs/home/kubernetes.md"), ["provider/kubernetes"]);
    assert_eq!(readers("docs/lab/plans.md"), ["book/browser", "book/examples"].into());
    assert_eq!(
        readers("gossip-core/docs/guide.md"),
        ["build/rustdoc", "upgrade/interfaces"].into()
    );
    assert_eq!(readers("ARCHITECTURE.md"), [].into());
    assert_eq!(readers("docs/dev/design/lab.md"), ["book/browser"].into());
}

#[test]
fn the_home_makes_no_check_of_another_product_due() {
    if !can_run() {
        return;
    }

    let due = due_after(|input| input.starts_with("home/src/"));
    for check in &due {
        let is_of_the_home = ["home", "provider"].contains(&area(check)) || *check == "upgrade/smart-home";
        assert!(is_of_the_home || ["build", "book"].contains(&area(check)), "{check}");
    }
    for check in ["home/browser", "home/kills", "provider/sites", "build/programs"] {
        assert!(due.contains(check), "{check}");
    }
}

#[test]
fn the_control_plane_makes_no_experiment_due() {
    if !can_run() {
        return;
    }

    let due = readers("control/core/src/lib.rs");
    assert!(due.contains("control/seeds") && due.contains("services/stacks"));
    assert!(!due.contains("lab/docker") && !due.contains("home/browser"));
}

#[test]
fn the_core_makes_all_checks_due_that_link_it() {
    if !can_run() {
        return;
    }

    let all = due_after(|_| true);
    let due = readers("gossip-core/src/lib.rs");
    // These read only the book or manifests, or test only the cores of the control plane and of the home.
    let others: Vec<&str> = all.difference(&due).copied().collect();
    assert_eq!(
        others,
        [
            "book/browser",
            "build/licences",
            "control/seeds",
            "home/dependencies",
            "home/seeds",
            "services/seeds",
            "updates/seeds"
        ]
    );
}

#[test]
fn a_program_depends_on_its_embedded_files_but_not_on_its_tests() {
    if !can_run() {
        return;
    }

    assert!(readers("control/server/src/page/index.html").contains("control/overview"));
    assert!(readers("control/server/stacks/redis/stack.toml").contains("services/redis-daily"));
    assert!(readers("docker/Dockerfile.node").contains("lab/docker"));
    assert_eq!(due_after(|input| input.starts_with("hearsay/tests/")), [].into());
}

/// A helper that no check seems to use is either dead, or used in a way that the runner does not see.
#[test]
fn each_file_of_an_area_belongs_to_a_check() {
    if !can_run() {
        return;
    }

    let mut in_areas = BTreeSet::new();
    let mut used = BTreeSet::new();
    for (check, input) in INPUTS.lines().map(|line| line.split_once(": ").unwrap()) {
        if !WHOLE_SUITE.contains(&check) || input == format!("checks/{check}.sh") {
            used.insert(input);
        } else if let Some((folder, _)) = input.strip_prefix("checks/").and_then(|path| path.split_once('/'))
            && !["released", "runner"].contains(&folder)
        {
            in_areas.insert(input);
        }
    }
    assert!(!in_areas.is_empty());
    assert_eq!(&in_areas - &used, [].into());
}

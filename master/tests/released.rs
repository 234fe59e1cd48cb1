//! The released flags and plans of `gossip-master` still work.

#[path = "../../checks/released/support.rs"]
mod released;

use released::{LABS, assert_contains, entries, run, unpack};

const PROGRAM: &str = env!("CARGO_BIN_EXE_gossip-master");
const PLAN: &str = "name = \"p\"\n[cluster]\nsizes = [2]\n[protocol]\n";

#[test]
fn commands_and_flags_are_still_offered() {
    // The empty list says that no command has been removed on purpose.
    released::assert_documented_is_offered(PROGRAM, &[]);
}

#[test]
fn shipped_plans_are_valid_unless_their_strategy_was_removed() {
    let counts = LABS.map(|lab| {
        let copy = unpack(lab);
        let mut valid = 0;
        let mut refused = 0;
        let with_subfolders = |path: std::path::PathBuf| if path.is_dir() { entries(&path) } else { vec![path] };
        for plan in entries(&copy.path().join("plans"))
            .into_iter()
            .flat_map(with_subfolders)
        {
            let command = format!("check {}", plan.strip_prefix(&copy).unwrap().display());
            if command.contains("sqrt-tree") || command.contains("median-counter") {
                assert_contains(&run(PROGRAM, &copy, &command, 1), "upgrade steps in docs/upgrading.md");
                refused += 1;
            } else if command.ends_with(".toml") {
                assert_contains(&run(PROGRAM, &copy, &command, 0), "is a valid plan");
                valid += 1;
            }
        }
        (valid, refused)
    });
    assert_eq!(counts, [(34, 5), (35, 0), (43, 0), (48, 0), (51, 0)]);
}

#[test]
fn a_retired_key_is_refused_by_its_name() {
    let folder = tempfile::tempdir().unwrap();
    let check = |line: &str, code| {
        std::fs::write(
            folder.path().join("p.toml"),
            format!("\u{feff}{PLAN}{line}\n").replace('\n', "\r\n"),
        )
        .unwrap();
        run(PROGRAM, &folder, "check p.toml", code)
    };
    let switches = |value| ["buddy_system", "self_doubt", "helpers_confirm"].map(|key| format!("{key} = {value}"));
    let limits = ["ordered_max = 9", "ordered_wait = \"5s\"", "split_max = 4"].map(String::from);
    for line in [switches(true), limits].concat() {
        assert_contains(
            &check(&line, 1),
            &format!("p.toml:5: {line} is retired and has no effect: delete it"),
        );
    }
    for line in switches(false).into_iter().chain(["fanout = \"aging\"".to_owned()]) {
        assert_contains(&check(&line, 1), &format!("p.toml:5: {line} was removed"));
    }
}

//! Tests the decisions about single paths and accounts, and the format of the journal.

use std::path::Path;

use super::accounts::{self, Accounts};
use super::journal::Journal;
use super::plan::{PackageClaims, named_paths, plan};
use super::snapshot::{Access, Entry, EntryKind, Snapshot};

/// Returns a snapshot of files, each with its lines separated by spaces. `-` stands for a missing file.
fn files(texts: &[(&str, &str)]) -> Snapshot {
    let file = |text: &str| Entry {
        kind: EntryKind::File,
        access: Access::default(),
        modified: (0, 0),
        changed_at: 0,
        content: (text.replace(' ', "\n") + "\n").into(),
    };
    let existing = texts.iter().filter(|(_, text)| *text != "-");
    existing.map(|(path, text)| (path.into(), file(text))).collect()
}

fn text_of(entry: Option<&Entry>) -> String {
    entry.map_or("-".to_owned(), |entry| {
        String::from_utf8_lossy(&entry.content).trim().replace('\n', " ")
    })
}

fn journal_of(before: Snapshot, after: &Snapshot, start: Snapshot) -> Journal {
    let mut journal = Journal { before, start, ..Journal::default() };
    journal.compare(after, i64::MAX);
    journal
}

#[test]
fn a_file_goes_back_unless_that_would_lose_an_edit() {
    // The texts are those before and after the installation, at the start of the restore, and after the downgrade.
    let cases = [
        (["old", "new", "new", "worse"], "old"),
        (["old", "-", "-", "default"], "old"),
        (["-", "new", "new", "new"], "-"),
        (["old", "old", "mine", "default"], "mine"),
        (["old", "new", "-", "default"], "-"),
        (["old", "new", "new mine", "old"], "new mine"),
        (["unix", "unix ldap", "unix ldap mine", "unix mine"], "unix mine"),
        (["a b", "a b c", "c b a", "a b"], "c b a"),
    ];

    for (texts, expected) in cases {
        let [before, after, start, present] = texts.map(|text| files(&[("/etc/a", text)]));
        let plans = plan(&journal_of(before, &after, start), &PackageClaims::default(), &present);
        assert_eq!(
            text_of(plans[Path::new("/etc/a")].wanted.as_ref()),
            expected,
            "{texts:?}"
        );
    }
}

#[test]
fn a_file_that_changed_long_after_a_killed_installation_counts_as_edited() {
    let mut present = files(&[("/etc/early", "new"), ("/etc/late", "mine"), ("/etc/own", "mine")]);
    for path in ["/etc/late", "/etc/own"] {
        present.get_mut(Path::new(path)).unwrap().changed_at = 101;
    }
    let mut journal = Journal {
        before: files(&[("/etc/early", "old"), ("/etc/late", "old")]),
        start: present.clone(),
        ..Journal::default()
    };
    journal.compare(&present, 100);

    let plans = plan(&journal, &PackageClaims::default(), &present);
    let wanted = Vec::from_iter(plans.values().map(|plan| text_of(plan.wanted.as_ref())));
    assert_eq!(wanted, ["old", "mine"]);
}

#[test]
fn only_unused_accounts_leave_the_tables_and_their_groups() {
    let before = files(&[
        ("/etc/passwd", "web:x:1:1::/old: gone:x:2:1::/:"),
        ("/etc/shadow", "web:old: gone:!:"),
        ("/etc/group", "ssl:x:1:web"),
    ]);
    let after = files(&[
        ("/etc/passwd", "web:x:1:1::/new: idle:x:3:3::/: db:x:4:4::/:"),
        ("/etc/shadow", "web:new: idle:!: db:!:"),
        ("/etc/group", "ssl:x:1:web,idle,db idle:x:3: db:x:4:"),
        ("/etc/group-", "backup"),
    ]);
    let journal = journal_of(before, &after, after.clone());

    let Accounts { mut users, groups } = accounts::added(&journal, &after);
    assert_eq!(users.remove("db"), Some(4));
    let mut plans = plan(&journal, &PackageClaims::default(), &after);
    accounts::plan_tables(&mut plans, &journal, &after, Some(Accounts { users, groups }));

    let wanted = Vec::from_iter(plans.values().map(|plan| text_of(plan.wanted.as_ref())));
    let expected = [
        "ssl:x:1:web,db db:x:4:",
        "backup",
        "web:x:1:1::/old: gone:x:2:1::/: db:x:4:4::/:",
        "web:new: gone:!: db:!:",
    ];
    assert_eq!(wanted, expected);
}

#[test]
fn a_script_names_paths() {
    let script = "sed -i s/a/b/ \"$DPKG_ROOT/etc/web.conf\"; cd /etc/; mkdir /etc/web/$name";
    assert_eq!(
        Vec::from_iter(named_paths(script)),
        ["/etc/web.conf", "/etc/web"].map(Path::new)
    );
}

#[test]
fn a_journal_of_format_1_opens() {
    let sample = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../hearsay/tests/samples/etc-journal-1.txt"
    );
    let journal = Journal::read(Path::new(sample)).unwrap().unwrap();

    let contents = [&journal.before, &journal.after].map(|side| text_of(side.get(Path::new("/etc/other"))));
    assert!(journal.progress.is_compared);
    assert_eq!(contents, ["b", "changed"]);
}

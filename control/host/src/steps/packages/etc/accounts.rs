//! Plans the restore of `/etc/passwd`, `/etc/group` and the tables that go with them. It does no IO.
//!
//! These files are restored line by line, since every new user or password changes them. An account that the
//! installation has added is removed only if nothing uses it: its number would otherwise pass to the next new account,
//! together with its files. Passwords and numbers are never changed back.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use super::journal::Journal;
use super::plan::{PathPlan, StayReason};
use super::snapshot::{Entry, Snapshot};

pub(super) const PASSWD: &str = "/etc/passwd";
pub(super) const SHADOW: &str = "/etc/shadow";
pub(super) const GROUP: &str = "/etc/group";

/// Each table, with the table that defines the accounts of which it has lines.
const TABLES: [(&str, &str); 6] = [
    (PASSWD, PASSWD),
    (SHADOW, PASSWD),
    ("/etc/subuid", PASSWD),
    ("/etc/subgid", PASSWD),
    (GROUP, GROUP),
    ("/etc/gshadow", GROUP),
];

/// The positions of fields in a line. The fourth is a user's group in `passwd`, and a list of members in both tables of
/// groups.
pub(super) const NAME: usize = 0;
const PASSWORD: usize = 1;
const NUMBER: usize = 2;
const PRIMARY_GROUP: usize = 3;
const MEMBERS: usize = 3;

/// Users and groups, each by name with its number.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Accounts {
    pub(super) users: BTreeMap<String, u32>,
    pub(super) groups: BTreeMap<String, u32>,
}

impl Accounts {
    pub(super) fn is_empty(&self) -> bool {
        self.users.is_empty() && self.groups.is_empty()
    }
}

/// Returns whether a path is a table of accounts, or the backup that the tools keep of one.
pub(super) fn is_table_or_backup(path: &Path) -> bool {
    TABLES
        .iter()
        .any(|(table, _)| path == Path::new(table) || path == backup_of(table))
}

/// Returns the accounts that the installation has added, and that nobody has changed since.
pub(super) fn added(journal: &Journal, present: &Snapshot) -> Accounts {
    let added_to = |table: &str| {
        let versions = TableVersions::new(table, journal, present);
        let is_added = |line: &&&str| versions.after.contains(line) && find(&versions.before, line).is_none();
        let account = |line: &&str| Some((field(line, NAME).to_owned(), field(line, NUMBER).parse().ok()?));
        versions.present.iter().filter(is_added).filter_map(account).collect()
    };
    Accounts { users: added_to(PASSWD), groups: added_to(GROUP) }
}

/// Replaces the plans of the tables and their backups. `unused` has the added accounts that may be removed, or is
/// `None` if the tables must stay as they are.
pub(super) fn plan_tables(
    plans: &mut BTreeMap<PathBuf, PathPlan>,
    journal: &Journal,
    present: &Snapshot,
    unused: Option<Accounts>,
) {
    // The tables stay as they are then, like all other files.
    if journal.progress.has_met_job {
        return;
    }

    let removed = unused.map(|unused| without_needed_groups(unused, present));
    let added = added(journal, present);

    for (table, defining_table) in TABLES {
        let mut is_restored = true;
        if let Some(plan) = plans.get_mut(Path::new(table)) {
            let versions = TableVersions::new(table, journal, present);
            let restored = removed.as_ref().map(|removed| {
                let defining = TableVersions::new(defining_table, journal, present);
                versions.restore(&defining, &added, removed)
            });

            plan.wanted = present.get(Path::new(table)).cloned();
            // A table with bytes that are not UTF-8 has no lines here, and must not be emptied.
            if let Some((entry, text)) = plan
                .wanted
                .as_mut()
                .zip(restored)
                .filter(|_| !versions.present.is_empty())
            {
                entry.content = text.into_bytes();
            }
            plan.reason = Some(StayReason::Accounts);
            is_restored = plan.wanted == plan.original;
        }

        if let Some(plan) = plans.get_mut(&backup_of(table)).filter(|_| !is_restored) {
            plan.wanted = present.get(&backup_of(table)).cloned();
            plan.reason = Some(StayReason::Accounts);
        }
    }
}

/// Takes the groups out of `unused` that a remaining user belongs to.
fn without_needed_groups(mut unused: Accounts, present: &Snapshot) -> Accounts {
    let users = lines(present.get(Path::new(PASSWD)));
    let groups = lines(present.get(Path::new(GROUP)));
    let stays = |user: &str| !unused.users.contains_key(user);

    unused.groups.retain(|name, number| {
        let is_primary = |user: &&str| stays(field(user, NAME)) && field(user, PRIMARY_GROUP) == number.to_string();
        let has_member = |group: &&str| field(group, NAME) == name && members(group).any(stays);
        !users.iter().any(is_primary) && !groups.iter().any(has_member)
    });
    unused
}

/// The lines of one table before and after the installation, and at present.
struct TableVersions<'a> {
    path: &'a str,
    before: Vec<&'a str>,
    after: Vec<&'a str>,
    present: Vec<&'a str>,
}

impl<'a> TableVersions<'a> {
    fn new(path: &'a str, journal: &'a Journal, present: &'a Snapshot) -> Self {
        let [before, after, present] =
            [&journal.before, &journal.after, present].map(|snapshot| lines(snapshot.get(Path::new(path))));
        Self { path, before, after, present }
    }

    /// Returns the table's text without the installation's changes. `defining` is `passwd` or `group`.
    fn restore(&self, defining: &Self, added: &Accounts, removed: &Accounts) -> String {
        let has_groups = defining.path == GROUP;
        let removed_names = if has_groups { &removed.groups } else { &removed.users };

        let mut result = Vec::new();
        for &line in &self.present {
            if removed_names.contains_key(field(line, NAME)) {
                continue;
            }

            let restored = self.restore_line(line, defining);
            result.push(if has_groups {
                with_members(restored, line, added, removed)
            } else {
                restored.to_owned()
            });
        }

        for (position, line) in self.before.iter().enumerate() {
            if defining.has_dropped(line) && find(&self.present, line).is_none() {
                result.insert(position.min(result.len()), (*line).to_owned());
            }
        }
        result.into_iter().map(|line| line + "\n").collect()
    }

    /// Returns the former line of an account if only the installation has changed it, and otherwise the present one.
    fn restore_line(&self, line: &'a str, defining: &Self) -> &'a str {
        let is_same = |old: &str, index| field(old, index) == field(line, index);
        let is_harmless = |old: &&str| is_same(old, PASSWORD) && (self.path != defining.path || is_same(old, NUMBER));
        let is_changed = self.after.contains(&line) && !self.before.contains(&line);
        find(&self.before, line)
            .filter(|old| is_changed && is_harmless(old))
            .unwrap_or(line)
    }

    /// Returns whether the installation has deleted the account of a line, and its name and number are still free.
    fn has_dropped(&self, line: &str) -> bool {
        let Some(old) = find(&self.before, line) else {
            return false;
        };
        let is_taken = |other: &&str| {
            [NAME, NUMBER]
                .iter()
                .any(|&index| field(other, index) == field(old, index))
        };
        find(&self.after, line).is_none() && !self.present.iter().any(is_taken)
    }
}

/// Returns the restored line of a group, without the removed users, and with the added users that stay in it.
fn with_members(restored: &str, present: &str, added: &Accounts, removed: &Accounts) -> String {
    let known: BTreeSet<&str> = members(restored).collect();
    let joined = members(present).filter(|user| added.users.contains_key(*user) && !known.contains(user));
    let all = members(restored).chain(joined);
    let list = Vec::from_iter(all.filter(|user| !removed.users.contains_key(*user))).join(",");

    let mut fields = Vec::from_iter(restored.split(':'));
    if let Some(old_list) = fields.get_mut(MEMBERS) {
        *old_list = &list;
    }
    fields.join(":")
}

fn backup_of(table: &str) -> PathBuf {
    format!("{table}-").into()
}

pub(super) fn lines(entry: Option<&Entry>) -> Vec<&str> {
    let text = entry.and_then(|entry| str::from_utf8(&entry.content).ok());
    text.unwrap_or_default().lines().collect()
}

/// Returns the line of a table that is about the same account as `line`.
pub(super) fn find<'a>(table: &[&'a str], line: &str) -> Option<&'a str> {
    table
        .iter()
        .copied()
        .find(|other| field(other, NAME) == field(line, NAME))
}

pub(super) fn field(line: &str, index: usize) -> &str {
    line.split(':').nth(index).unwrap_or_default()
}

pub(super) fn members(group: &str) -> impl Iterator<Item = &str> {
    field(group, MEMBERS).split(',').filter(|user| !user.is_empty())
}

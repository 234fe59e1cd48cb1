//! Users and groups of this machine, from the C library and so also from LDAP and the like.

use std::ffi::{CString, OsStr};
use std::{io, thread};

use nix::unistd::{Group, User, getgrouplist};
use rustix::process::{Gid, Uid, geteuid};
use rustix::thread::{set_thread_groups, set_thread_res_gid, set_thread_res_uid};

/// A user that this process can act as.
#[derive(Debug)]
pub(super) struct Account(User);

/// The owner that a file gets. A missing part stays as it is.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(super) struct Owner {
    pub(super) uid: Option<u32>,
    pub(super) gid: Option<u32>,
}

impl Account {
    /// Finds a user by name or number.
    pub(super) fn find(user: &str) -> Result<Self, String> {
        let by_number = || number(user).map_or(Ok(None), |uid| User::from_uid(uid.into()));
        let found = User::from_name(user).and_then(|found| found.map_or_else(by_number, |found| Ok(Some(found))));
        let account = Self(known("user", user, found)?);
        let own = geteuid();
        if !own.is_root() && own.as_raw() != account.uid() {
            let own = user_name(own.as_raw());
            return Err(format!("cannot run as {user}: the agent runs as {own}. Start it as root, or name no user"));
        }
        Ok(account)
    }

    pub(super) fn name(&self) -> &str {
        &self.0.name
    }

    pub(super) fn uid(&self) -> u32 {
        self.0.uid.as_raw()
    }

    /// Returns the variables that describe the user.
    pub(super) fn variables(&self) -> [(&str, &OsStr); 3] {
        [("HOME", self.0.dir.as_ref()), ("USER", self.name().as_ref()), ("LOGNAME", self.name().as_ref())]
    }

    /// Calls a function with the user's identity and groups, which the processes that it starts inherit.
    ///
    /// Linux keeps credentials per thread. A thread of its own gives them up for good, while the runner keeps its
    /// rights.
    pub(super) fn act<T: Send>(&self, action: impl FnOnce() -> Result<T, String> + Send) -> Result<T, String> {
        if !geteuid().is_root() {
            return action();
        }
        let failed = |error: io::Error| format!("cannot run as {}: {error}", self.name());
        thread::scope(|scope| {
            let act = || self.assume().map_err(failed).and_then(|()| action());
            let thread = thread::Builder::new().spawn_scoped(scope, act).map_err(failed)?;
            thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }

    /// Makes the calling thread this user.
    fn assume(&self) -> io::Result<()> {
        let groups = getgrouplist(&CString::new(self.name())?, self.0.gid)?;
        let groups: Vec<Gid> = groups.iter().map(|group| Gid::from_raw(group.as_raw())).collect();
        let (uid, gid) = (Uid::from_raw(self.uid()), Gid::from_raw(self.0.gid.as_raw()));
        set_thread_groups(&groups)?;
        set_thread_res_gid(gid, gid, gid)?;
        Ok(set_thread_res_uid(uid, uid, uid)?)
    }
}

impl Owner {
    /// Finds `USER`, `USER:GROUP` or `:GROUP`. As for `chown`, a name comes first, and a number needs no entry.
    pub(super) fn find(owner: &str) -> Result<Self, String> {
        let (user, group) = owner.split_once(':').unwrap_or((owner, ""));
        let uid = (!user.is_empty()).then(|| {
            let found = User::from_name(user).map(|found| found.map(|found| found.uid.as_raw()).or(number(user)));
            known("user", user, found)
        });
        let gid = (!group.is_empty()).then(|| {
            let found = Group::from_name(group).map(|found| found.map(|found| found.gid.as_raw()).or(number(group)));
            known("group", group, found)
        });
        Ok(Self { uid: uid.transpose()?, gid: gid.transpose()? })
    }
}

/// Returns the name of a user, or its number.
pub(super) fn user_name(uid: u32) -> String {
    User::from_uid(uid.into()).ok().flatten().map_or_else(|| uid.to_string(), |user| user.name)
}

/// Returns the name of a group, or its number.
pub(super) fn group_name(gid: u32) -> String {
    Group::from_gid(gid.into()).ok().flatten().map_or_else(|| gid.to_string(), |group| group.name)
}

/// Reads an id. To the kernel the highest one means "no change".
fn number(text: &str) -> Option<u32> {
    text.parse().ok().filter(|&id| id != u32::MAX)
}

fn known<T>(kind: &str, name: &str, found: nix::Result<Option<T>>) -> Result<T, String> {
    let found = found.map_err(|error| format!("cannot look up the {kind} {name}: {error}"))?;
    found.ok_or_else(|| format!("this host has no {kind} {name}: create it, or name another one"))
}

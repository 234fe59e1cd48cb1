//! Looks up the users and groups that a task names, and runs code as another user. The lookups go through the C
//! library, so they also find accounts from LDAP and similar sources.

use std::ffi::{CString, OsStr};
use std::{io, thread};

use anyhow::{Context, Result, anyhow, bail};
use nix::unistd::{Group, User, getgrouplist};
use rustix::process::{Gid, Uid, geteuid};
use rustix::thread::{set_thread_groups, set_thread_res_gid, set_thread_res_uid};

/// A user that this process can act as.
#[derive(Debug)]
pub(super) struct Account(User);

/// The user and group that a file should belong to. `None` leaves that part unchanged.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(super) struct Owner {
    pub(super) uid: Option<u32>,
    pub(super) gid: Option<u32>,
}

impl Account {
    /// Finds a user by name or number. Fails if this process is neither root nor that user.
    pub(super) fn find(user: &str) -> Result<Self> {
        let found = match (User::from_name(user), parse_id(user)) {
            (Ok(None), Some(uid)) => User::from_uid(uid.into()),
            (by_name, _) => by_name,
        };
        let account = Self(require_found("user", user, found)?);

        let agent_uid = geteuid();
        if !agent_uid.is_root() && agent_uid.as_raw() != account.uid() {
            let agent_user = user_name(agent_uid.as_raw());
            bail!("cannot run as {user}: the agent runs as {agent_user}. Start it as root, or name no user");
        }

        Ok(account)
    }

    pub(super) fn name(&self) -> &str {
        &self.0.name
    }

    pub(super) fn uid(&self) -> u32 {
        self.0.uid.as_raw()
    }

    /// Returns the environment variables that describe the user.
    pub(super) fn variables(&self) -> [(&str, &OsStr); 3] {
        [
            ("HOME", self.0.dir.as_ref()),
            ("USER", self.name().as_ref()),
            ("LOGNAME", self.name().as_ref()),
        ]
    }

    /// Calls a function with the user's identity and groups, which the processes that it starts inherit.
    ///
    /// Linux keeps credentials per thread. So the function runs on a new thread that drops its privileges for good,
    /// while the rest of the process keeps them.
    pub(super) fn run_as<T: Send>(&self, action: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        // `find` has checked that a process without root's rights is this user already.
        if !geteuid().is_root() {
            return action();
        }

        let failed = |error: io::Error| anyhow!("cannot run as {}: {error}", self.name());
        thread::scope(|scope| {
            let as_user = || self.switch_thread_credentials().map_err(failed).and_then(|()| action());
            let thread = thread::Builder::new().spawn_scoped(scope, as_user).map_err(failed)?;
            thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }

    /// Switches the calling thread to this user and the user's groups.
    fn switch_thread_credentials(&self) -> io::Result<()> {
        let groups = getgrouplist(&CString::new(self.name())?, self.0.gid)?;
        let groups: Vec<Gid> = groups.iter().map(|group| Gid::from_raw(group.as_raw())).collect();
        let uid = Uid::from_raw(self.uid());
        let gid = Gid::from_raw(self.0.gid.as_raw());

        // The user id changes last, because the other two calls need root's rights.
        set_thread_groups(&groups)?;
        set_thread_res_gid(gid, gid, gid)?;
        Ok(set_thread_res_uid(uid, uid, uid)?)
    }
}

impl Owner {
    /// Resolves `USER`, `USER:GROUP` or `:GROUP`. As with `chown`, each part is first tried as a name, and a number
    /// need not belong to an existing account.
    pub(super) fn resolve(owner: &str) -> Result<Self> {
        let (user, group) = owner.split_once(':').unwrap_or((owner, ""));

        let uid = (!user.is_empty()).then(|| {
            let by_name = User::from_name(user).map(|found| found.map(|entry| entry.uid.as_raw()));
            require_found("user", user, by_name.map(|uid| uid.or(parse_id(user))))
        });
        let gid = (!group.is_empty()).then(|| {
            let by_name = Group::from_name(group).map(|found| found.map(|entry| entry.gid.as_raw()));
            require_found("group", group, by_name.map(|gid| gid.or(parse_id(group))))
        });

        Ok(Self { uid: uid.transpose()?, gid: gid.transpose()? })
    }
}

/// Returns the name of a user, or the number if it has no name.
pub(super) fn user_name(uid: u32) -> String {
    User::from_uid(uid.into())
        .ok()
        .flatten()
        .map_or_else(|| uid.to_string(), |user| user.name)
}

/// Returns the name of a group, or the number if it has no name.
pub(super) fn group_name(gid: u32) -> String {
    Group::from_gid(gid.into())
        .ok()
        .flatten()
        .map_or_else(|| gid.to_string(), |group| group.name)
}

/// Parses a user or group id. `u32::MAX` is refused, because to the kernel it means "no change".
fn parse_id(text: &str) -> Option<u32> {
    text.parse().ok().filter(|&id| id != u32::MAX)
}

/// Returns the result of a lookup, or a message if it has failed or found nothing. `kind` is "user" or "group".
fn require_found<T>(kind: &str, name: &str, found: nix::Result<Option<T>>) -> Result<T> {
    let found = found.with_context(|| format!("cannot look up the {kind} {name}"))?;
    found.with_context(|| format!("this host has no {kind} {name}: create it, or name another one"))
}

//! Lists and changes the encryption keys of all live members, on behalf of Serf's RPC.
//!
//! This is the side of the coordinator. A change first reserves every member under a random ticket. It is applied only
//! if all members respond and none objects. A member responds with its inventory of keys.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use gossip_core::Key;
use rand::TryRng as _;
use rand::rngs::SysRng;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::member::{NO_KEYRING, check_encrypted};
use super::messages::{KeyringEdit, Request, Response};
use super::plan::{KeyAction, plan};
use super::secret::fingerprint;
use crate::calls::Service;
use crate::{Agent, Error, Member, State};

/// The maximum number of members that are called at a time.
const CONCURRENT_CALLS_MAX: usize = 32;

/// The maximum number of attempts to reserve the members while other changes compete for them.
const ATTEMPTS_MAX: usize = 6;
/// The upper bound of the random pause between two attempts, in milliseconds.
const BACKOFF_MAX_MS: u64 = 500;

/// The outcome of listing or changing the keys of all live members.
#[derive(Debug, Default)]
pub(crate) struct KeyReport {
    /// The number of members that the report covers.
    pub(crate) members: usize,
    /// Number of members that sent no response.
    pub(crate) silent: usize,
    /// The name of each member at which the operation failed, with the reason.
    pub(crate) failures: Vec<(String, MemberFailure)>,
    /// Whether any member was told to change its keys.
    pub(crate) is_applied: bool,
    /// The listed keys by id and fingerprint.
    pub(crate) keys: BTreeMap<(u8, u64), ListedKey>,
}

/// The reason why an operation failed at one member.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum MemberFailure {
    /// Another change has reserved the member, so a later attempt may succeed.
    Busy,
    Other(String),
}

impl MemberFailure {
    /// Returns the message for the user.
    pub(crate) fn into_message(self) -> String {
        match self {
            Self::Busy => "another key change is in progress: try again".to_owned(),
            Self::Other(reason) => reason,
        }
    }
}

/// One key in a listing.
#[derive(Debug, Default)]
pub(crate) struct ListedKey {
    /// The number of members that hold the key.
    pub(crate) holders: usize,
    /// The key itself, if secrets were listed.
    pub(crate) secret: Option<Key>,
}

/// Counts the holders of each key. Secrets are left out while this agent allows unencrypted datagrams.
pub(crate) async fn list(agent: &Agent, with_secrets: bool) -> Result<KeyReport, Error> {
    let with_secrets = check_encrypted(&local_keyring(agent).await?).is_ok() && with_secrets;
    let request = if with_secrets {
        Request::ListSecrets
    } else {
        Request::List
    };

    let members = live_members(agent).await?;
    let mut report = KeyReport { members: members.len(), ..KeyReport::default() };
    for (member, response) in call_all(agent, &members, &request).await {
        let keys: Vec<_> = match response {
            Ok(Response::Inventory(inventory)) => inventory.keys.into_iter().map(|identity| (identity, None)).collect(),
            Ok(Response::Secrets(keys)) if with_secrets => keys
                .into_iter()
                .map(|key| ((key.id(), fingerprint(&key)), Some(key)))
                .collect(),
            other => {
                report.record_failure(member, other);
                continue;
            }
        };

        for (identity, secret) in keys {
            report
                .keys
                .entry(identity)
                .or_insert(ListedKey { holders: 0, secret })
                .holders += 1;
        }
    }

    Ok(report)
}

/// Changes the keys of all live members. If any member cannot make the change, no member is told to. Retries after a
/// random pause if the only obstacle is a competing change.
pub(crate) async fn change(agent: &Agent, action: KeyAction, key: &Key) -> Result<KeyReport, Error> {
    let locks = agent.with(|driver| Arc::clone(&driver.key_locks)).await?;
    let _coordinating = locks.coordinator.lock().await;
    check_encrypted(&local_keyring(agent).await?).map_err(|reason| Error::config("keyring", reason))?;

    let mut attempts = 1;
    loop {
        let ticket = SysRng
            .try_next_u64()
            .map_err(|error| Error::config("keyring", error.to_string()))?;
        let report = try_change(agent, ticket, action, key).await?;
        let has_lasting_failure = report
            .failures
            .iter()
            .any(|(_, failure)| *failure != MemberFailure::Busy);
        if report.is_applied || attempts == ATTEMPTS_MAX || has_lasting_failure {
            return Ok(report);
        }

        attempts += 1;
        sleep(Duration::from_millis(ticket % BACKOFF_MAX_MS)).await;
    }
}

/// Makes one attempt: reserves all live members, and then either applies the change or releases them again.
async fn try_change(agent: &Agent, ticket: u64, action: KeyAction, key: &Key) -> Result<KeyReport, Error> {
    let members = live_members(agent).await?;
    let mut report = KeyReport { members: members.len(), ..KeyReport::default() };

    let mut reserved = Vec::new();
    let mut inventories = Vec::new();
    for (member, response) in call_all(agent, &members, &Request::Reserve(ticket)).await {
        if let Ok(Response::Inventory(inventory)) = response {
            reserved.push(member.clone());
            inventories.push(inventory);
        } else {
            report.record_failure(member, response);
        }
    }
    report.fail_newcomers(&members, live_members(agent).await?);

    match plan(action, key, &inventories) {
        Ok(edit) if report.failures.is_empty() => return apply_edit(agent, &members, ticket, edit).await,
        Ok(_) => {}
        Err(objections) => {
            let named = objections
                .into_iter()
                .map(|(index, reason)| (reserved[index].name.clone(), MemberFailure::Other(reason.to_owned())));
            report.failures.extend(named);
        }
    }

    call_all(agent, &reserved, &Request::Release(ticket)).await;
    Ok(report)
}

/// Runs the second round, in which the reserved members save and apply the edit.
async fn apply_edit(agent: &Agent, members: &[Member], ticket: u64, edit: KeyringEdit) -> Result<KeyReport, Error> {
    let mut report = KeyReport {
        members: members.len(),
        is_applied: true,
        ..KeyReport::default()
    };
    for (member, response) in call_all(agent, members, &Request::Apply(ticket, edit)).await {
        if !matches!(response, Ok(Response::Done)) {
            report.record_failure(member, response);
        }
    }

    report.fail_newcomers(members, live_members(agent).await?);
    Ok(report)
}

impl KeyReport {
    /// Records a member's error, refusal or unexpected response as a failure.
    fn record_failure(&mut self, member: &Member, response: Result<Response, Error>) {
        self.silent += usize::from(response.is_err());
        let failure = match response {
            Ok(Response::Busy) => MemberFailure::Busy,
            Ok(Response::Refused(reason)) => MemberFailure::Other(reason),
            Ok(_) => MemberFailure::Other("its response does not fit the request".to_owned()),
            Err(error) => MemberFailure::Other(error.to_string()),
        };
        self.failures.push((member.name.clone(), failure));
    }

    /// Records a failure for each live member that was not asked, because it joined during the change.
    fn fail_newcomers(&mut self, asked: &[Member], live: Vec<Member>) {
        let asked: BTreeSet<_> = asked.iter().map(|member| member.address).collect();
        for member in live.into_iter().filter(|member| !asked.contains(&member.address)) {
            self.members += 1;
            self.silent += 1;

            let failure = MemberFailure::Other("it joined during the change: try again".to_owned());
            self.failures.push((member.name, failure));
        }
    }
}

async fn local_keyring(agent: &Agent) -> Result<gossip_core::Keyring, Error> {
    agent
        .with(|driver| driver.keyring.clone())
        .await?
        .ok_or_else(|| Error::config("keyring", NO_KEYRING))
}

async fn live_members(agent: &Agent) -> Result<Vec<Member>, Error> {
    let mut members = agent.members().await?;
    members.retain(|member| member.state == State::Alive);
    Ok(members)
}

/// Sends a request to all `members` concurrently. Returns each member with its response, in the given order.
async fn call_all<'a>(
    agent: &Agent,
    members: &'a [Member],
    request: &Request,
) -> Vec<(&'a Member, Result<Response, Error>)> {
    // The error is a placeholder, which stays only for a call that does not finish.
    let mut responses: Vec<_> = members.iter().map(|member| (member, Err(Error::Ended))).collect();
    let mut waiting = members.iter().enumerate();
    let mut calls = JoinSet::new();

    loop {
        for (index, member) in waiting.by_ref().take(CONCURRENT_CALLS_MAX - calls.len()) {
            let agent = agent.clone();
            let to = member.address;
            let request = request.write();
            calls.spawn(async move { (index, agent.call_service(to, Service::Keys, request).await) });
        }

        let Some(Ok((index, response))) = calls.join_next().await else {
            return responses;
        };
        let unreadable = || Response::Refused("its response cannot be read".to_owned());
        responses[index].1 = response.map(|bytes| Response::read(&bytes).unwrap_or_else(unreadable));
    }
}

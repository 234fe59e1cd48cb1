//! Decides how a service starts if the storage of some members is empty, so that they never overrule surviving data.
//!
//! Each member first reports its `Storage`. All later steps of the operation get these [`Findings`] and the same
//! [`Layout`] of the service, so each host arrives at the same [`Plan`], or at the same refusal.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use anyhow::{Context, Result, anyhow, bail, ensure};
use serde::{Deserialize, Serialize};

use super::Manner;
use super::stack::WhenEmpty;
use crate::model::digest::Digest;

/// The environment variable in which a step gets the [`Findings`].
pub const VARIABLE: &str = "HEARSAY_FINDINGS";

/// The result of a first pass that has left a member's initialisation to the last pass.
pub(crate) const POSTPONED: &str = "waits for the others";

/// The content of a member's storage.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Storage {
    /// It has data.
    Data,
    /// It is new, or its data is lost.
    Empty,
    /// It is initialised, and the member has never written anything.
    Unused,
}

/// The results of an operation's earlier steps. As text, these are words such as `2=empty` and `rescued=DIGEST`.
#[derive(Debug, Clone, Default)]
pub struct Findings {
    /// The storage of each member that has reported, by the member's id.
    storages: BTreeMap<u32, Storage>,
    /// The archive with the files that `rescue.sh` has provided.
    pub rescued: Option<Digest>,
}

/// The members of a service that is about to start.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Layout {
    /// All members, ordered by id.
    pub seats: Vec<Seat>,
    /// The roles, in starting order.
    pub(crate) roles: Vec<RoleRules>,
    /// The ids of the members that the operation starts.
    pub(crate) chosen: BTreeSet<u32>,
    /// The ids of the members whose storage was never initialised.
    pub(crate) new: BTreeSet<u32>,
    /// The ids of the members that stay down.
    pub(crate) kept_down: BTreeSet<u32>,
    /// The ids of the members whose hosts are not connected. A host that was removed does not count.
    pub(crate) absent: BTreeSet<u32>,
    /// True once the service has been added completely.
    pub(crate) is_established: bool,
}

/// One member of a [`Layout`]. It travels as `HOST/ROLE/ID/OFFSET/ADDRESS`, since a step may list a thousand.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Seat {
    pub(crate) host: String,
    pub(crate) role: String,
    pub(crate) id: u32,
    pub(crate) offset: u32,
    pub(crate) address: String,
}

/// The stack's rules for the storage of a role.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RoleRules {
    pub(crate) name: String,
    pub(crate) when_empty: WhenEmpty,
    pub(crate) successor: Option<String>,
    pub(crate) rescue_by: Option<String>,
    /// The version of the stack that can repair this role, as `NAME=VERSION`, if the service's own would lose data.
    pub(crate) repairing_stack: Option<String>,
}

/// The way in which a service starts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Plan {
    /// The members that have data keep it, and the empty ones copy from them.
    Copy,
    /// All members stop. The member with the id `lost` gets its storage from the `rescue.sh` of the member `by`.
    Rescue {
        /// The id of the member whose storage is lost.
        lost: u32,
        /// The id of the member that has a copy.
        by: u32,
    },
    /// All members stop, set their data aside, and start empty.
    Anew,
}

/// A service's layout, together with what its members have reported.
#[derive(Debug, Clone, Copy)]
pub struct Situation<'a> {
    /// The name of the service.
    pub service: &'a str,
    /// Its members.
    pub layout: &'a Layout,
    /// Their reports.
    pub findings: &'a Findings,
    /// The flags of the operation.
    pub manner: &'a Manner,
}

impl Storage {
    const ALL: [Self; 3] = [Self::Data, Self::Empty, Self::Unused];

    fn name(self) -> &'static str {
        match self {
            Self::Data => "data",
            Self::Empty => "empty",
            Self::Unused => "unused",
        }
    }
}

impl Findings {
    /// Returns the word with which a member reports its storage.
    #[must_use]
    pub(crate) fn storage_word(seat: &Seat, storage: Storage) -> String {
        format!("{}={}", seat.id, storage.name())
    }

    /// Returns the word with which a member reports the archive that it has sent to the server.
    #[must_use]
    pub fn rescue_word(archive: &Digest) -> String {
        format!("rescued={archive}")
    }

    /// Returns the environment variable that passes these words on, unless there are none.
    pub(crate) fn variable<'a>(words: impl Iterator<Item = &'a str>) -> Option<(String, String)> {
        let text = Vec::from_iter(words).join(" ");
        (!text.is_empty()).then(|| (VARIABLE.to_owned(), text))
    }

    /// Reads the value of [`VARIABLE`], and skips the words that it does not understand.
    #[must_use]
    pub fn parse(text: &str) -> Self {
        let mut findings = Self::default();
        for (key, value) in text.split(' ').filter_map(|word| word.split_once('=')) {
            if key == "rescued" {
                findings.rescued = value.parse().ok();
            }
            let storage = Storage::ALL.into_iter().find(|storage| storage.name() == value);
            findings.storages.extend(key.parse().ok().zip(storage));
        }
        findings
    }
}

impl Layout {
    /// Returns the member with this host and role.
    #[must_use]
    pub(crate) fn seat(&self, host: &str, role: &str) -> Option<&Seat> {
        self.seats.iter().find(|seat| seat.host == host && seat.role == role)
    }

    fn seats_of(&self, role: &str) -> impl Iterator<Item = &Seat> + Clone {
        self.seats.iter().filter(move |seat| seat.role == role)
    }
}

impl<'a> Situation<'a> {
    /// Returns how the service starts.
    ///
    /// # Errors
    /// The start could lose data. The message says what is at stake, and names the repair.
    pub fn plan(&self) -> Result<Plan> {
        let lost = self.hosts_where(|seat| self.is_lost(seat));
        if !lost.is_empty() && !self.manner.repairs_storage() {
            bail!("the storage on {lost} is lost: {}", repair_advice(self.service));
        }

        for role in &self.layout.roles {
            let Some(empty) = self.layout.seats_of(&role.name).find(|seat| self.starts_empty(seat)) else {
                continue;
            };
            self.require_capable_stack(role, empty)?;

            let plan = match role.when_empty {
                WhenEmpty::Leads => self.plan_for_leader(role, empty)?,
                WhenEmpty::Votes => self.plan_for_voters(role)?,
                WhenEmpty::Copies => Plan::Copy,
            };
            if plan != Plan::Copy {
                return Ok(plan);
            }
        }

        let has_no_source = self.layout.absent.is_empty() && !self.layout.seats.iter().any(|seat| self.has_data(seat));
        let had_data = |seat: &Seat| self.is_lost(seat) && !self.keeps_no_data(&seat.role);
        if has_no_source && self.layout.seats.iter().any(had_data) {
            return self.anew(&format!(
                "the storage on {lost} is lost, and no member has data: restore or mount it"
            ));
        }
        Ok(Plan::Copy)
    }

    /// Fails if the service's version of the stack would lose surviving data in the repair of this member.
    fn require_capable_stack(&self, role: &RoleRules, empty: &Seat) -> Result<()> {
        let is_at_stake = |seat: &Seat| role.when_empty == WhenEmpty::Leads || seat.role == role.name;
        let survivors = self.hosts_where(|seat| is_at_stake(seat) && self.has_data(seat));
        let Some(stack) = role
            .repairing_stack
            .as_ref()
            .filter(|_| self.is_lost(empty) && !survivors.is_empty())
        else {
            return Ok(());
        };

        let service = self.service;
        Err(anyhow!(
            "the {} on {} is empty, and this version of the stack could lose the data on {survivors}: run `hearsay \
             service stop {service}` and `hearsay service set {service} --stack {stack}`, and then repeat this",
            role.name,
            empty.host
        ))
    }

    /// Decides about an empty member that the others would follow.
    fn plan_for_leader(&self, role: &RoleRules, leader: &Seat) -> Result<Plan> {
        let Self { service, layout, .. } = self;
        let problem = format!("the {} on {} is empty", role.name, leader.host);
        self.require_connected(&problem, |_| true)?;

        let survivors = self.hosts_where(|seat| self.has_data(seat));
        if survivors.is_empty() {
            return Ok(Plan::Copy);
        }
        let problem = format!("{problem}, and would overrule the data on {survivors}");

        if let Some(rescuer) = &role.rescue_by {
            let Some(by) = layout.seats_of(rescuer).find(|seat| self.has_data(seat)) else {
                bail!(
                    "{problem}. No {rescuer} has a copy: restore its storage from a backup, or give up all data with \
                     `hearsay service rm {service}` and `add --old-data set-aside`"
                );
            };
            self.require_chosen(&problem)?;
            return Ok(Plan::Rescue { lost: leader.id, by: by.id });
        }

        let mut successors = role.successor.iter().flat_map(|successor| layout.seats_of(successor));
        let remedy = match successors.find(|seat| self.has_data(seat)) {
            Some(Seat { host, .. }) if layout.is_established => {
                format!("keep that data with `hearsay service promote {service} {host}`")
            }
            Some(Seat { host, .. }) => format!(
                "give the role to a host that has data, such as {host}, or restore the storage of {}",
                leader.host
            ),
            None => "restore or mount its storage".to_owned(),
        };
        self.anew(&format!("{problem}: {remedy}"))
    }

    /// Decides about a role with empty members whose majority prevails.
    fn plan_for_voters(&self, role: &RoleRules) -> Result<Plan> {
        let name = &role.name;
        if self.keeps_no_data(name) || self.missing_votes(name) == 0 {
            return Ok(Plan::Copy);
        }

        // The voters that take part could form a quorum without those that do not, which may have newer data.
        let empty = self.hosts_where(|seat| seat.role == *name && self.starts_empty(seat));
        let problem = format!("the {name} on {empty} is empty");
        self.require_connected(&problem, |seat| seat.role == *name)?;
        let down = self.hosts_where(|seat| seat.role == *name && self.is_kept_down(seat) && self.has_data(seat));
        ensure!(
            down.is_empty(),
            "{problem}, and could outvote {down}, which is kept down with its data: name all hosts with --on"
        );

        let survivors = self.hosts_where(|seat| self.has_data(seat));
        if survivors.is_empty() || self.layout.seats_of(name).any(|seat| self.has_data(seat)) {
            return Ok(Plan::Copy);
        }
        self.anew(&format!(
            "no {name} has data, and empty ones would overrule the data on {survivors}: restore or mount their storage"
        ))
    }

    /// Returns the plan that gives up all data, if the user has accepted that.
    fn anew(&self, problem: &str) -> Result<Plan> {
        ensure!(
            self.manner.accept_loss,
            "{problem}. Only --accept-loss starts the service empty, and sets aside what is left"
        );
        self.require_connected(problem, |_| true)?;
        self.require_chosen(problem)?;
        Ok(Plan::Anew)
    }

    /// Fails if one of the selected members has not reported, because it may have data.
    fn require_connected(&self, problem: &str, is_selected: impl Fn(&Seat) -> bool) -> Result<()> {
        let absent = self.hosts_where(|seat| is_selected(seat) && self.layout.absent.contains(&seat.id));
        if absent.is_empty() {
            return Ok(());
        }
        Err(anyhow!(
            "{problem}, and could overrule data on {absent}, which is not connected: connect it, or stop its member \
             and remove it with `hearsay host rm`"
        ))
    }

    /// Fails if the operation leaves out a member that has data.
    fn require_chosen(&self, problem: &str) -> Result<()> {
        let left_out = self.hosts_where(|seat| self.has_data(seat) && !self.layout.chosen.contains(&seat.id));
        if left_out.is_empty() {
            return Ok(());
        }
        Err(anyhow!(
            "{problem}. This start leaves out {left_out}: name all hosts with --on"
        ))
    }

    /// Returns whether a member starts with the first of its role. The others wait until those are healthy.
    ///
    /// Of the empty voters, only as many start first as the voters with data need for a majority. Each quorum then
    /// includes all of the latter, and none of those votes for a member that has less than it has.
    #[must_use]
    pub fn starts_first(&self, seat: &Seat) -> bool {
        let peers = self.layout.seats_of(&seat.role);
        if self.has_data(seat) || !peers.clone().any(|peer| self.is_survivor(peer)) {
            return true;
        }

        let votes = |role: &RoleRules| role.name == seat.role && role.when_empty == WhenEmpty::Votes;
        self.layout.roles.iter().any(votes)
            && peers
                .filter(|peer| !self.has_data(peer) && self.layout.chosen.contains(&peer.id))
                .take(self.missing_votes(&seat.role))
                .any(|peer| peer.id == seat.id)
    }

    /// Returns whether the start of a role's empty members has to wait until this member is healthy.
    #[must_use]
    pub(crate) fn is_awaited(&self, seat: &Seat) -> bool {
        self.starts_first(seat)
            && (self.layout.chosen.contains(&seat.id)
                || (self.is_survivor(seat) && self.layout.seats_of(&seat.role).any(|peer| self.starts_empty(peer))))
    }

    /// Returns whether the operation starts a member whose storage was initialised once, and is empty.
    #[must_use]
    pub fn is_lost(&self, seat: &Seat) -> bool {
        self.starts_empty(seat) && !self.layout.new.contains(&seat.id)
    }

    /// Returns the variables that describe the situation to the stack's scripts, without their prefix.
    #[must_use]
    pub fn variables(&self) -> [(&'static str, String); 3] {
        let is_anew = matches!(self.plan(), Ok(Plan::Anew));
        let seats = || self.layout.seats.iter();
        let reported = |with_data: bool| {
            let seats = seats().filter(|seat| self.findings.storages.contains_key(&seat.id));
            let selected = seats.filter(|seat| (self.has_data(seat) && !is_anew) == with_data);
            Vec::from_iter(selected.map(|seat| format!("{}/{}", seat.host, seat.role))).join(" ")
        };

        [
            ("EMPTY", reported(false)),
            ("WITH_DATA", reported(true)),
            ("MEMBERS", Vec::from_iter(seats().map(Seat::to_string)).join(" ")),
        ]
    }

    /// Returns the number of votes that the voters with data lack for a majority.
    fn missing_votes(&self, role: &str) -> usize {
        let voters = self.layout.seats_of(role);
        let majority = voters.clone().count() / 2 + 1;
        majority.saturating_sub(voters.filter(|seat| self.is_survivor(seat)).count())
    }

    /// Returns whether the members of a role seem to need no storage: none has data, and one has never had any.
    fn keeps_no_data(&self, role: &str) -> bool {
        let mut seats = self.layout.seats_of(role);
        !seats.clone().any(|seat| self.has_data(seat)) && seats.any(|seat| self.has(seat, Storage::Unused))
    }

    fn starts_empty(&self, seat: &Seat) -> bool {
        self.has(seat, Storage::Empty) && self.layout.chosen.contains(&seat.id)
    }

    fn is_survivor(&self, seat: &Seat) -> bool {
        self.has_data(seat) && !self.is_kept_down(seat)
    }

    fn is_kept_down(&self, seat: &Seat) -> bool {
        self.layout.kept_down.contains(&seat.id)
    }

    fn has_data(&self, seat: &Seat) -> bool {
        self.has(seat, Storage::Data)
    }

    fn has(&self, seat: &Seat, storage: Storage) -> bool {
        self.findings.storages.get(&seat.id) == Some(&storage)
    }

    /// Lists the hosts of the selected members for a message. The list is empty if there are none.
    fn hosts_where(&self, is_selected: impl Fn(&'a Seat) -> bool) -> String {
        let seats = self.layout.seats.iter().filter(|seat| is_selected(seat));
        let hosts: BTreeSet<&String> = seats.map(|seat| &seat.host).collect();
        crate::engine::list_hosts(hosts.into_iter()).unwrap_or_default()
    }
}

/// Returns what to do about lost storage.
pub(super) fn repair_advice(service: &str) -> String {
    format!("restore or mount it, or repair it with `hearsay service start {service} --force`")
}

impl fmt::Display for Seat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, role, id, offset, address } = self;
        write!(f, "{host}/{role}/{id}/{offset}/{address}")
    }
}

impl From<Seat> for String {
    fn from(seat: Seat) -> Self {
        seat.to_string()
    }
}

impl TryFrom<String> for Seat {
    type Error = anyhow::Error;

    fn try_from(text: String) -> Result<Self> {
        let parse = || {
            let [host, role, id, offset, address] = Vec::from_iter(text.split('/')).try_into().ok()?;
            Some(Self {
                host: host.to_owned(),
                role: role.to_owned(),
                id: id.parse().ok()?,
                offset: offset.parse().ok()?,
                address: address.to_owned(),
            })
        };
        parse().with_context(|| format!("{text:?} is not HOST/ROLE/ID/OFFSET/ADDRESS"))
    }
}

//! Decides when a watcher connects to a member, and what evidence the core gets. It has no IO.
//!
//! ```text
//!   Waiting ── a ticket ──▶ Connecting ── a welcome ──▶ Open ── no goodbye ──▶ Checking
//!      ▲                        │                        │                        │
//!      └────────────────────────┴──────── a goodbye ─────┴────────────────────────┘
//! ```
//! Only the end of an open connection is evidence. A refusal alone proves nothing, because TCP may be blocked.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use gossip_core::Instant;
use gossip_core::raw::Evidence;

use super::wire::{Path, Ticket};

/// The wait before the first attempt. While a cluster forms, most members are watched only for a moment.
pub(super) const FIRST_WAIT: Duration = Duration::from_millis(200);

/// The number of attempts after which each wait is twice the last one. Until then, loss is the likely cause.
const QUICK_ATTEMPTS: u8 = 4;

/// The longest wait between two attempts.
const WAIT_MAX: Duration = Duration::from_mins(5);

/// The maximum number of new connections after one has ended. The kernel closes the sockets of a killed process one by
/// one, so its listener can still accept the first.
const CHECKS_MAX: u8 = 3;

/// Identifies one connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct DialId {
    pub(super) member: SocketAddr,
    number: u64,
}

/// What happens to a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DialNews {
    /// The member's host has accepted it.
    Accepted,
    /// The member has shown that it knows the ticket.
    Welcomed(Path),
    Ended(Ending),
}

/// The way in which a connection ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Ending {
    Refused,
    /// It was neither accepted nor refused.
    Unreachable,
    /// Something runs there: it has said goodbye, has sent other bytes, or keeps silent.
    Dismissed,
    /// The other end has closed it in good order, but without a goodbye.
    Closed,
    Reset,
}

/// Work for the driver.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Action {
    AskForTicket(SocketAddr),
    /// Open a connection. Without a ticket, it only finds out whether the member's process runs.
    Dial(DialId, Option<Ticket>),
    HangUp(SocketAddr),
    Report {
        member: SocketAddr,
        life: u32,
        evidence: Evidence,
    },
}

/// The members that this agent watches.
#[derive(Debug, Default)]
pub(super) struct Watching {
    watches: BTreeMap<SocketAddr, MemberWatch>,
    actions: VecDeque<Action>,
    dials: u64,
    opened: u64,
    failed: u64,
    lost: u64,
}

#[derive(Debug)]
struct MemberWatch {
    life: u32,
    phase: Phase,
    /// The number of the latest connection.
    dial: u64,
    /// The number of attempts since a connection was last open.
    attempts: u8,
    /// A ticket that the member has not seen yet.
    ticket: Option<Ticket>,
}

#[derive(Debug, Clone, Copy)]
enum Phase {
    Waiting {
        until: Instant,
    },
    Connecting,
    Open(Path),
    Checking {
        evidence: Evidence,
        since: Instant,
        checks: u8,
    },
}

impl Watching {
    /// Sets the members to watch, each with its life.
    pub(super) fn set_watched(&mut self, now: Instant, watched: &[(SocketAddr, u32)]) {
        let obsolete = self
            .watches
            .extract_if(.., |&member, watch| !watched.contains(&(member, watch.life)));
        self.actions.extend(obsolete.map(|(member, _)| Action::HangUp(member)));

        for &(member, life) in watched {
            self.watches.entry(member).or_insert(MemberWatch {
                life,
                phase: Phase::Waiting { until: now + FIRST_WAIT },
                dial: 0,
                attempts: 0,
                ticket: None,
            });
        }
    }

    /// Makes the attempts that are due. A member for which `is_cut_off` is true loses its connection, and gets none.
    pub(super) fn handle_timeout(&mut self, now: Instant, mut is_cut_off: impl FnMut(SocketAddr) -> bool) {
        let mut due = Vec::new();
        for (&member, watch) in &mut self.watches {
            match watch.phase {
                Phase::Waiting { until } if now < until => {}
                _ if is_cut_off(member) => {
                    self.actions.push_back(Action::HangUp(member));
                    watch.attempts = 0;
                    watch.wait(now);
                }
                Phase::Waiting { .. } => due.push(member),
                Phase::Connecting | Phase::Open(_) | Phase::Checking { .. } => {}
            }
        }

        for member in due {
            self.attempt(now, member);
        }
    }

    fn attempt(&mut self, now: Instant, member: SocketAddr) {
        let watch = self.watches.get_mut(&member).expect("it is watched");
        watch.attempts = watch.attempts.saturating_add(1);
        if let Some(ticket) = watch.ticket {
            self.dial(member, Phase::Connecting, Some(ticket));
        } else {
            watch.wait(now);
            self.actions.push_back(Action::AskForTicket(member));
        }
    }

    /// Connects with a ticket that this agent has asked for.
    pub(super) fn handle_ticket(&mut self, member: SocketAddr, ticket: Ticket) {
        if let Some(watch) = self.watches.get_mut(&member)
            && matches!(watch.phase, Phase::Waiting { .. })
            && watch.attempts > 0
            && watch.ticket.is_none()
        {
            watch.ticket = Some(ticket);
            self.dial(member, Phase::Connecting, Some(ticket));
        }
    }

    fn dial(&mut self, member: SocketAddr, phase: Phase, ticket: Option<Ticket>) {
        let watch = self.watches.get_mut(&member).expect("it is watched");
        self.dials += 1;
        watch.dial = self.dials;
        watch.phase = phase;
        self.actions
            .push_back(Action::Dial(DialId { member, number: self.dials }, ticket));
    }

    pub(super) fn handle_news(&mut self, now: Instant, id: DialId, news: DialNews) {
        let DialId { member, number } = id;
        let Some(watch) = self.watches.get_mut(&member).filter(|watch| watch.dial == number) else {
            return;
        };
        let life = watch.life;

        match (watch.phase, news) {
            (Phase::Connecting, DialNews::Accepted) => watch.ticket = None,
            (Phase::Connecting, DialNews::Welcomed(path)) => {
                self.opened += 1;
                watch.attempts = 0;
                watch.phase = Phase::Open(path);
            }
            (Phase::Connecting, DialNews::Ended(_)) => {
                self.failed += 1;
                watch.wait(now);
            }

            (Phase::Open(path), DialNews::Ended(ending @ (Ending::Closed | Ending::Reset))) => {
                self.lost += 1;
                let evidence = match (path, ending) {
                    (Path::Direct, Ending::Closed) => Evidence::Closed,
                    _ => Evidence::Broken,
                };
                self.check(now, (member, life), evidence, 1);
            }

            (Phase::Checking { .. }, DialNews::Accepted) => {
                self.actions
                    .push_back(Action::Report { member, life, evidence: Evidence::Accepted });
            }
            (Phase::Checking { since, .. }, DialNews::Ended(Ending::Refused)) => {
                watch.wait(now);
                let evidence = Evidence::Refused { after: now.since(since) };
                self.actions.push_back(Action::Report { member, life, evidence });
            }
            (Phase::Checking { evidence, checks, .. }, DialNews::Ended(Ending::Closed | Ending::Reset))
                if checks < CHECKS_MAX =>
            {
                self.check(now, (member, life), evidence, checks + 1);
            }

            (Phase::Open(_) | Phase::Checking { .. }, DialNews::Ended(_)) => watch.wait(now),
            (Phase::Waiting { .. }, _)
            | (Phase::Open(_), DialNews::Accepted)
            | (Phase::Open(_) | Phase::Checking { .. }, DialNews::Welcomed(_)) => {}
        }
    }

    /// Reports evidence, and opens the connection that can confirm or cancel it.
    fn check(&mut self, now: Instant, (member, life): (SocketAddr, u32), evidence: Evidence, checks: u8) {
        self.actions.push_back(Action::Report { member, life, evidence });
        self.dial(member, Phase::Checking { evidence, since: now, checks }, None);
    }

    pub(super) fn poll_action(&mut self) -> Option<Action> {
        self.actions.pop_front()
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        let deadline = |watch: &MemberWatch| match watch.phase {
            Phase::Waiting { until } => Some(until),
            Phase::Connecting | Phase::Open(_) | Phase::Checking { .. } => None,
        };
        self.watches.values().filter_map(deadline).min()
    }

    pub(super) const fn counters(&self) -> [(&'static str, u64); 3] {
        [
            ("watches_opened", self.opened),
            ("watches_failed", self.failed),
            ("watches_lost", self.lost),
        ]
    }
}

impl MemberWatch {
    fn wait(&mut self, now: Instant) {
        let factor = 2_u32.saturating_pow(self.attempts.saturating_sub(QUICK_ATTEMPTS).into());
        self.phase = Phase::Waiting {
            until: now + FIRST_WAIT.saturating_mul(factor).min(WAIT_MAX),
        };
    }
}

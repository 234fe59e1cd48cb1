//! Makes the agent leave its cluster gracefully: a [`Handover`] first, then the announcement.

mod handover;

use std::collections::BTreeSet;
use std::net::SocketAddr;

use gossip_core::raw::{Command, Request};
use gossip_core::{Instant, MemberState};
use tokio::sync::watch;
use tracing::warn;

use self::handover::{Confirmations, Handover, HandoverLoss};
use crate::publish::WARNING_NAMES_MAX;
use crate::{Agent, Driver, Error};

/// Options for [`Agent::leave_with`]. The default behaves like [`Agent::leave`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LeaveOptions {
    allow_unconfirmed_state: bool,
}

impl LeaveOptions {
    /// If true, the leave succeeds although no member has confirmed the last state. The agent
    /// still tries to hand the state over for 5 s, and logs a warning. Unconfirmed events fail a leave in any case.
    #[must_use]
    pub const fn allow_unconfirmed_state(mut self, allow: bool) -> Self {
        self.allow_unconfirmed_state = allow;
        self
    }
}

/// A leave that was asked for.
#[derive(Debug)]
pub(crate) struct Leaving {
    handover: Handover,
    /// Tells the callers of `leave` how the handover has ended.
    outcome: watch::Sender<Option<HandoverLoss>>,
}

impl Agent {
    /// Leaves the cluster gracefully. It hands the accepted events and answers and the last state over to other
    /// members, announces the leave, and ends the agent for all its handles.
    ///
    /// Before all that, it hands the keys of its [`Shards`](crate::Shards) over. If the others take none for 15 s, it
    /// leaves with [`Error::ShardsNotHandedOver`]. The last member that serves a set leaves at once, and its keys end.
    ///
    /// Handlers get 5 s to finish the requests that they have taken. All other requests are refused as not run.
    ///
    /// # Errors
    /// [`Error::NotHandedOver`] or [`Error::StateNotHandedOver`] if no member has confirmed the events or the state
    /// within 5 s; the agent has left all the same. [`Error::Ended`] if the agent had already ended.
    pub async fn leave(self) -> Result<(), Error> {
        self.leave_with(LeaveOptions::default()).await
    }

    /// Like [`leave`](Self::leave), with a choice of what counts as a failure.
    ///
    /// ```no_run
    /// # use gossip_node::{Agent, Error, LeaveOptions};
    /// # async fn example(agent: Agent) -> Result<(), Error> {
    /// agent.leave_with(LeaveOptions::default().allow_unconfirmed_state(true)).await
    /// # }
    /// ```
    ///
    /// # Errors
    /// The same as for [`leave`](Self::leave), except for those that the options allow.
    pub async fn leave_with(self, options: LeaveOptions) -> Result<(), Error> {
        let shards_result = self.shard_sets.leave().await;
        let mut outcome = self.with(Driver::begin_handover).await?;
        let lost = *outcome.wait_for(Option::is_some).await.map_err(|_| Error::Ended)?;
        self.wait_until_ended().await;
        shards_result?;

        match lost.and_then(HandoverLoss::error) {
            Some(Error::StateNotHandedOver) if options.allow_unconfirmed_state => Ok(()),
            Some(error) => Err(error),
            None => Ok(()),
        }
    }
}

impl Driver {
    /// Begins the handover, unless it is already running. The returned channel reports its outcome.
    pub(crate) fn begin_handover(&mut self) -> watch::Receiver<Option<HandoverLoss>> {
        if self.node.events_unconfirmed() + self.node.events_not_handed_over() > 0 {
            // This fails only if the node is already leaving.
            let _ = self.request(Request::Flush);
        }

        let now = self.now();
        self.begin_state_handover(now);
        self.requests.refuse_waiting();
        let begin = || Leaving {
            handover: Handover::new(now),
            outcome: watch::Sender::new(None),
        };
        self.leaving.get_or_insert_with(begin).outcome.subscribe()
    }

    /// Announces the leave if the handover has ended. Its timeouts need no timer, because gossip rounds wake the driver
    /// often enough.
    pub(crate) fn continue_handover(&mut self, now: Instant) {
        if self.leaving.as_ref().is_none_or(|leaving| leaving.handover.is_over()) {
            return;
        }

        let confirmations = self.confirmations(now);
        let leaving = self.leaving.as_mut().expect("it was there a moment ago");
        let Some(loss) = leaving.handover.poll(now, confirmations) else {
            return;
        };

        leaving.outcome.send_replace(Some(loss));
        self.warn_of_handover(now, loss);
        self.close_requests(now);
        let _ = self.command(Command::Leave);
    }

    fn confirmations(&self, now: Instant) -> Confirmations {
        Confirmations {
            expects_members: self.expects_members(now),
            events_at_risk: self.node.events_not_handed_over(),
            is_state_at_risk: self.is_state_at_risk(),
            has_unconfirmed_answers: self.answers_unconfirmed().next().is_some(),
            has_lagging_members: self.node.events_unconfirmed() > 0
                || self.unconfirmed_state_holders(now).next().is_some(),
        }
    }

    fn warn_of_handover(&self, now: Instant, loss: HandoverLoss) {
        if let Some(error) = loss.error() {
            warn!("{error}");
        } else {
            self.warn_of_unconfirmed(self.node.members_unconfirmed(), "all events, and may miss some");
            self.warn_of_unconfirmed(self.unconfirmed_state_holders(now), "the last state, and may miss it");
        }

        let askers: BTreeSet<SocketAddr> = self.answers_unconfirmed().collect();
        self.warn_of_unconfirmed(askers.into_iter(), "an answer or a response, and may miss it");
    }

    /// Returns the members that have not confirmed an answer, or whose request a handler still has.
    fn answers_unconfirmed(&self) -> impl Iterator<Item = SocketAddr> {
        self.node.answers_unconfirmed().chain(self.requests.unsettled_callers())
    }

    fn warn_of_unconfirmed(&self, members: impl Iterator<Item = SocketAddr>, what: &str) {
        let names: Vec<_> = members
            .take(WARNING_NAMES_MAX)
            .map(|member| self.member_name(member).escape_debug().to_string())
            .collect();
        if !names.is_empty() {
            warn!("leaving, although {} did not confirm {what}", names.join(", "));
        }
    }

    /// Returns false if this agent is the whole cluster: all others have left, or it was not told to join any.
    fn expects_members(&self, now: Instant) -> bool {
        let mut others = self
            .node
            .members()
            .filter(|member| member.addr != self.node.local())
            .peekable();
        if others.peek().is_none() {
            return self.awaits_seeds(now);
        }
        others.any(|member| member.state != MemberState::Left)
    }
}

//! Dispatches the commands and requests that an application gives to its node, and implements joining and changing the
//! node's metadata.

use super::transmit::MessageContent;
use super::{ADDRESSEES_MAX, Node, NodePhase, SEEDS_MAX};
use crate::api::{Command, CommandError, Outcome, Request};
use crate::base::time::Instant;
use crate::model::address::Address;
use crate::model::member::Metadata;
use crate::wire::extension::KIND_SERVICE;

/// The longest wait for confirmations before a leave, in probe timeouts. That is 5 s with the preset `lan`.
const HANDOVER_PROBE_TIMEOUTS: u32 = 10;

/// # Further commands, as values
impl<A: Address> Node<A> {
    /// Processes a request at `now`. Drain the outputs afterwards, as after [`handle`](Self::handle).
    ///
    /// # Errors
    /// Returns the reason why the request was refused.
    #[cfg_attr(debug_assertions, inline(never))] // See the module `precompiled`.
    pub fn request(&mut self, now: Instant, request: Request<A>) -> Result<(), CommandError> {
        if matches!(self.phase, NodePhase::Leaving(_) | NodePhase::Left) {
            return Err(CommandError::Left);
        }

        // An earlier input may have restricted the node to short datagrams, for a path that loses long ones.
        self.sends_short_datagrams = false;
        match request {
            Request::Flush => self.poll_for_all_events(now),
            Request::FlushAndLeave => {
                self.round
                    .leave_by
                    .get_or_insert(now + self.config.probe_timeout.saturating_mul(HANDOVER_PROBE_TIMEOUTS));
                self.continue_handover(now);
            }
            Request::Stamp { stamp } => self.next_stamp = stamp,
            Request::CloseQuery { id } if id.origin == self.local() => {
                self.queries.close(now, id);
                self.serve_queries(now);
            }
            Request::CloseQuery { id } => self.queries.forget(id),
            Request::KeepQueries { max } => self.queries.reserve(max),
            // The last argument says whether the message is a repetition.
            Request::SendService { to, payload } => self.send_service_request(now, to, &payload, false)?,
            Request::RepeatService { to, payload } => self.send_service_request(now, to, &payload, true)?,
            Request::Address { members } if members.len() > ADDRESSEES_MAX => {
                return Err(CommandError::TooManyAddressees { max: ADDRESSEES_MAX });
            }
            Request::Address { members } => self.next_addressees = Some(members),
            Request::Forget { member } => self.forget_early(&member)?,
            Request::Evidence { member, life, evidence } => self.on_evidence(now, &member, life, evidence),
            Request::ServeCalls => self.driver_serves_calls = true,
            Request::PostService { .. } if self.is_rate_limited() => return Err(CommandError::Busy),
            Request::PostService { to, payload } => {
                self.send_payload(to, payload, |body| MessageContent::Extension {
                    kind: KIND_SERVICE,
                    body: body.into(),
                })?;
            }
        }
        Ok(())
    }

    #[inline(never)]
    pub(super) fn on_command(&mut self, now: Instant, command: Command<A>) -> Result<Outcome<A>, CommandError> {
        let leaving = matches!(self.phase, NodePhase::Leaving(_) | NodePhase::Left);
        match command {
            Command::Join { seeds } => self.on_join(now, seeds, leaving)?,
            #[cfg(feature = "keyring")]
            Command::SetKeyring { keyring } => {
                let local = self.local();
                self.sealing.set_keyring(&local, self.life, keyring)?;
            }
            Command::Reconfigure { config } => self.reconfigure(now, *config)?,
            // Only the commands above are accepted while the node is leaving or has left.
            _ if leaving => return Err(CommandError::Left),
            Command::Leave => self.begin_leave(),
            Command::StartEvent { payload, options } => {
                return self.start_event(now, payload, &options).map(Outcome::Started);
            }
            Command::StartQuery { payload, deadline, options } => {
                return self.start_query(now, payload, deadline, &options).map(Outcome::Started);
            }
            Command::Respond { id, payload } => self.on_respond(now, id, payload)?,
            Command::Send { to, payload } => self.send_payload(to, payload, MessageContent::App)?,
            Command::SetMetadata { metadata } => self.on_set_metadata(&metadata)?,
            Command::Remove { member } => self.remove_dead_member(&member)?,
        }
        Ok(Outcome::Done)
    }

    /// Polls the members until they have all events that this node has started so far.
    fn poll_for_all_events(&mut self, now: Instant) {
        self.polls.target = self.log.end();
        self.poll_members(now);
    }

    /// Begins a leave that waits for confirmations, once they have come or are overdue.
    pub(super) fn continue_handover(&mut self, now: Instant) {
        let Some(deadline) = self.round.leave_by else { return };

        let is_confirmed = self.events_unconfirmed() == 0 && self.answers_unconfirmed().next().is_none();
        if is_confirmed || self.members.peer_count() == 0 || deadline <= now {
            self.begin_leave();
        } else if self.polls.target < self.log.end() {
            self.poll_for_all_events(now);
        }
    }

    /// Replaces the seeds and asks them to let this node join. If the node is `leaving` or has left, it comes back
    /// first.
    fn on_join(&mut self, now: Instant, mut seeds: alloc::vec::Vec<A>, leaving: bool) -> Result<(), CommandError> {
        if seeds.len() > SEEDS_MAX {
            return Err(CommandError::TooManySeeds { count: seeds.len(), max: SEEDS_MAX });
        }

        self.round.leave_by = None;
        if leaving {
            self.cancel_leave(now);
        }

        let local = self.local();
        seeds.iter_mut().for_each(|seed| *seed = seed.canonical());
        seeds.retain(|seed| *seed != local);
        self.seeds = seeds;

        self.call_seeds(now);
        Ok(())
    }

    fn on_set_metadata(&mut self, bytes: &[u8]) -> Result<(), CommandError> {
        let max = self.config.metadata_max;
        if bytes.len() > max {
            return Err(CommandError::MetadataTooLong { len: bytes.len(), max });
        }

        let me = self.members.me();
        let version = self.members.metadata(me).version.saturating_add(1);
        // The node's claim stays as it is.
        self.members
            .set(me, self.members.row(me).claim(), Some(Metadata { version, bytes }));

        // This queues the change for gossip.
        self.updates.insert(me);

        // The metadata holds the member's name, which may now equal that of another member.
        self.report_name_conflict(me);
        Ok(())
    }
}

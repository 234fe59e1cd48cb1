//! The counters of a gossip node, which count everything that it drops, refuses, limits or repairs.
//!
//! Names such as `members_max` in their descriptions are fields of `Config`.

// Defines the struct `Counters` and its `iter` method from one list of names.
macro_rules! counters {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// Cumulative counts since the node started.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
        #[non_exhaustive]
        pub struct Counters {
            $($(#[$doc])* pub $name: u64,)*
        }

        impl Counters {
            /// Returns names and counts in a fixed order.
            pub fn iter(&self) -> impl Iterator<Item = (&'static str, u64)> {
                [$((stringify!($name), self.$name)),*].into_iter()
            }
        }
    };
}

counters! {
    /// Received datagrams that were decoded and processed.
    datagrams_accepted,
    /// Accepted datagrams in the next version of the wire format. The parts that are new in that version were skipped.
    datagrams_newer_version,
    /// Datagrams that were dropped because they belong to another protocol.
    datagrams_foreign,
    /// Datagrams that were dropped because their wire version differs from this node's by more than one.
    datagrams_other_version,
    /// Datagrams that were dropped because they belong to another cluster.
    datagrams_other_cluster,
    /// Datagrams that were dropped because their checksum is wrong.
    datagrams_damaged,
    /// Datagrams that were dropped because they violate the wire format, although they were not found to be damaged.
    /// The sender is faulty or hostile.
    datagrams_malformed,
    /// Datagrams that were ignored because they seem to come from this node's own address, or because they arrived
    /// after this node had left the cluster.
    datagrams_ignored,
    /// Accepted datagrams that ask to join, or whose sender is not known as a live member. Their contents are not used.
    /// The node usually answers by asking the sender to prove that it receives datagrams at its address.
    datagrams_of_strangers,
    /// Address validation messages in which the sender names another address for this node than the one that the node
    /// uses for itself. They get no answer.
    datagrams_to_other_address,
    /// Encrypted datagrams that were dropped because this node has no keyring.
    datagrams_sealed,
    /// Unencrypted datagrams that were dropped because this node's keyring requires encryption.
    datagrams_plain,
    /// Encrypted datagrams that were dropped because this node's keyring has no key with the id that they state.
    datagrams_unknown_key,
    /// Encrypted datagrams that were dropped because they could not be decrypted. They were altered, encrypted with
    /// another key of the same id, or encrypted for another sender or receiver address. The count also rises if this
    /// node uses another address for itself than the other members use for it.
    datagrams_forged,
    /// Encrypted datagrams that were dropped because they were received before, or are too old to rule that out.
    datagrams_replayed,
    /// Encrypted datagrams from new senders that were dropped because the table that detects replays was full. The
    /// table holds up to `members_max` senders.
    senders_refused,
    /// Senders that were removed from the table that detects replays, to make room for a new sender. Only senders that
    /// are not in the member table are removed.
    senders_evicted,
    /// Datagrams that were not sent because this node has used up the sequence numbers for its encrypted datagrams.
    transmits_unsealed,
    /// Datagrams that were not sent because they did not fit into the buffer that was passed to `poll_transmit`, or
    /// into the length that is allowed for them.
    transmits_unencodable,
    /// Gossip messages that were skipped because `datagrams_per_second_max` was already delaying earlier datagrams.
    calls_rate_limited,
    /// Outgoing messages that were dropped because too many were waiting to be sent. `outbox_max` limits the queue, and
    /// `datagrams_per_second_max` also limits the waiting messages of failure detection.
    transmits_refused,
    /// Membership updates that added a member, or changed its state, incarnation or metadata.
    updates_applied,
    /// Received membership updates that were not applied, usually because they were already known or outdated.
    updates_stale,
    /// Membership updates that this node stopped gossiping early, because many members in a row already knew them.
    updates_dropped_by_feedback,
    /// Times that a new member was refused because the member table had reached `members_max`.
    members_refused,
    /// Members that were dead or had left, and were forgotten early because a new configuration lowered `members_max`.
    members_evicted,
    /// Membership updates whose metadata were ignored because they were longer than `metadata_max`. The rest of the
    /// update was used.
    metadata_refused,
    /// Times that this node republished its metadata with a higher version, because other members held metadata for its
    /// address that would have overridden them.
    metadata_restated,
    /// Times that this node raised its incarnation to refute a claim that it is suspect, dead or has left.
    refutations,
    /// Times that this node did not at once refute a claim that it is dead or has left, because it had refuted such
    /// claims too often.
    returns_deferred,
    /// Times that this node adopted a higher incarnation in which other members consider it alive. That incarnation
    /// comes from an earlier run of this node, or from another node with the same address.
    incarnations_adopted,
    /// Times that this node put off republishing its metadata, because it had done so too often. This happens if
    /// another node with the same address keeps publishing different metadata.
    metadata_deferred,
    /// Probes that this node started. A probe checks whether one member still answers.
    probes,
    /// Pings that were repeated because a probe had no answer yet.
    probes_retried,
    /// Probes whose direct answer was overdue, so that this node turned to other members to ping the target for it.
    probes_indirect,
    /// Probes that got no answer, direct or indirect, by the end of their protocol period.
    probes_failed,
    /// Requests to probe a member for another node that were refused, because the target is unknown or too many such
    /// probes were running.
    relays_refused,
    /// Network coordinates of members that were forgotten because of `coordinates_max`.
    coordinates_evicted,
    /// Suspicions that this node started because an alive member failed its probe.
    suspicions,
    /// Running suspicions that this node confirmed because the suspect did not answer when this node probed it for
    /// another member.
    suspicions_corroborated,
    /// Suspicions that timed out, so that this node declared the suspect dead.
    suspicions_confirmed,
    /// Times that this node extended a suspicion instead of declaring the suspect dead, because it was hearing from no
    /// member and so was probably cut off itself.
    suspicions_extended,
    /// Times that the driver passed `Input::Timeout` more than `probe_timeout` after a periodic timer was due.
    stalls,
    /// Events that this node started.
    events_started,
    /// Events and queries that this node received and delivered to the application. Duplicates do not count.
    events_received,
    /// Datagrams that forwarded events immediately instead of in the next gossip round, as `Strategy::Eager` does.
    events_forwarded,
    /// Times that `forwards_max` prevented some or all of the datagrams that would have forwarded events immediately.
    events_not_forwarded,
    /// Received copies of events and queries that this node already knew.
    events_duplicate,
    /// Received copies of events and queries that were dropped because their lifetime was over, or because they were so
    /// old that this node could no longer tell whether it had delivered them.
    events_expired,
    /// Events and queries that were too long for this node to pass on, because their origin has a greater
    /// `datagram_max`.
    events_too_long,
    /// Events that were removed from the event store early because of `events_max` or `event_bytes_max`, and events
    /// that were not stored because events of higher priority took all the room.
    events_evicted,
    /// Event identities that were forgotten early because of `event_ids_max`. A node remembers identities so that it
    /// delivers no event twice.
    event_ids_evicted,
    /// Queries that this node started.
    queries_started,
    /// Received queries that this node cannot answer, because more than `queries_max` were open, or because they name
    /// this node as their origin.
    queries_dropped,
    /// Answers to this node's queries. Each member counts once for each query.
    answers_received,
    /// Answers and receipts for this node's queries that it had already received.
    answers_duplicate,
    /// Answers and receipts that were dropped because their sender is not a live member, or their query is not open.
    answers_refused,
    /// Answers and receipts that this node sent again because the query's origin had not acknowledged them.
    responses_repeated,
    /// Answers and receipts that this node gave up on, because the query's origin never acknowledged them.
    responses_given_up,
    /// Anti-entropy exchanges that this node started.
    syncs_opened,
    /// Anti-entropy exchanges that used short datagrams because the previous exchange had failed, and then brought news
    /// in several of them. A high count means that the network loses long datagrams. In that case, set
    /// [`Config::datagram_max`](crate::Config::datagram_max) to [`SHORT_LEN`](crate::SHORT_LEN) at all nodes.
    syncs_shortened,
    /// Anti-entropy exchanges that another member started and this node answered.
    syncs_answered,
    /// Anti-entropy exchanges in which this node switched from a sketch to full lists of members and events, because
    /// the sketch would have become too long.
    syncs_by_list,
    /// Anti-entropy messages that were ignored because this node had not asked for them, their sender is not a live
    /// member, or too many requests arrived in one gossip round.
    syncs_refused,
    /// Events of other members that this node will never deliver. Each was reported to the application in an
    /// `Event::EventsMissed`.
    events_missed,
    /// Attempts to start an event that were refused because too many of this node's earlier events had not yet been
    /// confirmed by the members.
    events_refused,
    /// Requests in which this node asked a member to confirm that it has received this node's events.
    event_polls,
    /// Copies of this node's events that it sent directly to a member that had not confirmed them.
    events_resent,
    /// Times that this node had no room to track which events it has received from one more origin. Missed events of
    /// that origin are not reported.
    event_origins_refused,
    /// Datagrams that repeated forwarded events to this node's successor, which had not confirmed them yet.
    events_repeated,
    /// Messages that this node sent through a third member instead of directly to their receiver.
    datagrams_detoured,
    /// Messages that this node passed on between two other members.
    datagrams_relayed,
    /// Messages that this node dropped when it was asked to relay them, or received them through a relaying member.
    /// Either the member at the other end is not live, this node cannot relay at present, or the message is too long,
    /// malformed or of a kind that is never relayed.
    detours_refused,
    /// Times that this node began to ping a member because the idle connection to it had ended without a goodbye.
    inquiries,
    /// Inquiries that ended because the member answered, or because its host accepted a new connection.
    inquiries_refuted,
    /// Members that this node declared dead at the end of an inquiry.
    kills_detected,
    /// Members that this node declared dead because another member reported that their process had ended.
    kills_reported,
    /// Datagrams with such reports that were not sent, because too many had been sent in one gossip round.
    kill_notices_dropped,
}

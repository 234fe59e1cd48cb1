//! The counters of a gossip node, which count everything that it drops, refuses, limits or repairs.
//!
//! In their descriptions, *sealed* means encrypted and authenticated, and *the bound* is the limit on the table, queue
//! or rate in question. A *life* is one run of a node, and the *origin* of an event is the member that started it.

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
    /// Accepted datagrams.
    datagrams_accepted,
    /// Accepted datagrams of the next version of the wire format. Its new parts were skipped.
    datagrams_newer_version,
    /// Datagrams of another protocol.
    datagrams_foreign,
    /// Datagrams of a wire version that this node does not read.
    datagrams_other_version,
    /// Datagrams of another cluster.
    datagrams_other_cluster,
    /// Datagrams with a wrong checksum.
    datagrams_damaged,
    /// Datagrams with a right checksum whose contents the format does not allow.
    datagrams_malformed,
    /// Datagrams that seem to come from this node's own address, and those that arrive after it left.
    datagrams_ignored,
    /// Accepted datagrams whose sender was no live member. It was only asked to show that it is there.
    datagrams_of_strangers,
    /// Datagrams for this node whose sender sees it at another address than its own. They get no answer.
    datagrams_to_other_address,
    /// Sealed datagrams received without a keyring.
    datagrams_sealed,
    /// Plain datagrams that the keyring refuses.
    datagrams_plain,
    /// Datagrams that are sealed with a key that is not in the keyring.
    datagrams_unknown_key,
    /// Sealed datagrams that cannot be opened. They were changed, sealed with another key of the same id, sent from another address than
    /// the sealed one, or sealed for another receiver. A node whose own address differs from the one that the others use sees these.
    datagrams_forged,
    /// Sealed datagrams that were received before or are too old to tell.
    datagrams_replayed,
    /// Sealed datagrams of new senders for whose counters there was no room.
    senders_refused,
    /// Senders whose counters were forgotten because of the bound.
    senders_evicted,
    /// Datagrams that were not sent because this node has used up its counter.
    transmits_unsealed,
    /// Datagrams that did not fit into the driver's buffer.
    transmits_unencodable,
    /// Gossip calls that were skipped because the limit on datagrams per second delayed earlier datagrams.
    calls_rate_limited,
    /// Messages that were refused because too many wait to be sent.
    transmits_refused,
    /// Claims about members that changed something.
    updates_applied,
    /// Claims about members that were known or outdated.
    updates_stale,
    /// Updates that were dropped before their last transmission because many members in a row already knew them.
    updates_dropped_by_feedback,
    /// Claims about new members that were refused because the table is full.
    members_refused,
    /// Members that were dead or left and were forgotten early, because the configuration shrank the table.
    members_evicted,
    /// Metadata that were longer than this node accepts. The rest of the claim was used.
    metadata_refused,
    /// Times that this node raised the version of its metadata above the version that others knew.
    metadata_restated,
    /// Times that this node refuted a claim about itself.
    refutations,
    /// Times that this node was declared dead and did not refute it at once, because that had happened too often.
    returns_deferred,
    /// Times that this node adopted a higher incarnation in which others consider it alive: of a former life, or of another node with the
    /// same address.
    incarnations_adopted,
    /// Times that this node delayed restating its metadata because another node with the same address keeps stating others.
    metadata_deferred,
    /// Started probes.
    probes,
    /// Repeated pings.
    probes_retried,
    /// Probes that needed helpers.
    probes_indirect,
    /// Failed probes.
    probes_failed,
    /// Refused requests to probe for others.
    relays_refused,
    /// Coordinates of members that were forgotten because of the bound.
    coordinates_evicted,
    /// Suspicions that this node started.
    suspicions,
    /// Suspicions of others that this node confirmed because the suspect did not answer its indirect probe.
    suspicions_corroborated,
    /// Suspicions that ended with this node declaring the suspect dead.
    suspicions_confirmed,
    /// Suspicions that were extended because this node heard nobody.
    suspicions_extended,
    /// Times that the driver served a timer far too late.
    stalls,
    /// Events started by this node.
    events_started,
    /// Events received from others for the first time.
    events_received,
    /// Datagrams that forwarded events at once.
    events_forwarded,
    /// Times that events were not forwarded at once because of the bound.
    events_not_forwarded,
    /// Copies of known events.
    events_duplicate,
    /// Copies that were beyond their lifetime, or older than the remembered identities.
    events_expired,
    /// Events and queries that this node could not pass on, because their origin has a greater `datagram_max`.
    events_too_long,
    /// Events that were forgotten early because of a bound, and those that found no room among events of higher priority.
    events_evicted,
    /// Identities of events that were forgotten early because of a bound.
    event_ids_evicted,
    /// Queries started by this node.
    queries_started,
    /// Queries that this node cannot answer: because of the bound, or because they claim to be its own.
    queries_dropped,
    /// Answers to queries of this node. Each member counts once for each query.
    answers_received,
    /// Repeated answers and receipts.
    answers_duplicate,
    /// Answers and receipts from no live member, or for no open query.
    answers_refused,
    /// Answers and receipts that this node repeated because they were not acknowledged.
    responses_repeated,
    /// Answers and receipts that were never acknowledged.
    responses_given_up,
    /// Started anti-entropy exchanges.
    syncs_opened,
    /// Anti-entropy exchanges that brought news in several short datagrams after one that failed. If there are many, long datagrams get lost:
    /// set [`Config::datagram_max`](crate::Config::datagram_max) to [`SHORT_LEN`](crate::SHORT_LEN) at all nodes.
    syncs_shortened,
    /// Answered anti-entropy exchanges.
    syncs_answered,
    /// Anti-entropy exchanges that changed to lists because a sketch would have been longer.
    syncs_by_list,
    /// Anti-entropy messages that this node had not asked for, that came from no member, or that came too often.
    syncs_refused,
    /// Events of others that this node will never deliver. Each was reported to the application.
    events_missed,
    /// Attempts to start an event that were refused because too many are unconfirmed.
    events_refused,
    /// Requests to a member to confirm the events of this node.
    event_polls,
    /// Copies of this node's events that it sent directly to a member that had not confirmed them.
    events_resent,
    /// Times that there was no room to track another origin. Losses of its events are not reported.
    event_origins_refused,
    /// Datagrams that repeated events to the successor on the ring.
    events_repeated,
    /// Messages of this node that went through a third member.
    datagrams_detoured,
    /// Messages that this node passed on between two other members.
    datagrams_relayed,
    /// Messages for or through a third member that were dropped: one of the three is no live member, the helper cannot
    /// relay at present, or the kind of message is not relayed.
    detours_refused,
}

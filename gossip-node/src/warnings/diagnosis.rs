//! Lists the problems that an agent can diagnose, with a text for the cause and the remedy of each. The texts appear in
//! the log and in errors.

use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use crate::queries::INCOMING_QUERIES_MAX;
use crate::versions::RELEASE_MIN;

/// A problem that keeps an agent from joining its members or from working with them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Diagnosis {
    /// A seed does not respond.
    NoAnswer(SocketAddr),
    /// The first lookup of a seed's name has not finished yet.
    Resolving(String),
    /// The lookup of a seed's name has failed, and is repeated after `pause`.
    Unresolved {
        host: String,
        pause: Duration,
        reason: String,
    },
    /// The program's source of seeds has not given its first answer yet.
    SeedSourcePending,
    /// The program's source of seeds has failed, and is asked again after `pause`.
    SeedSourceFailed {
        pause: Duration,
        reason: String,
    },
    /// A seed or peer uses IPv6 while this agent uses IPv4, or the other way round.
    OtherAddressFamily(String),
    SendFailed {
        from: SocketAddr,
        to: SocketAddr,
        reason: String,
    },
    /// A peer has another network name, and so belongs to another cluster.
    OtherNetwork(SocketAddr),
    /// A peer has other encryption keys.
    OtherKeys(SocketAddr),
    /// A peer advertises the same address as this agent.
    SameAddress(SocketAddr),
    /// The peer `by` reaches this agent at `seen`, the source address of its datagrams, but not at its advertised
    /// address.
    NotReached {
        by: SocketAddr,
        advertised: SocketAddr,
        seen: SocketAddr,
    },
    /// A seed responds, but not at the address that it advertises.
    Misadvertised {
        seed: SocketAddr,
        member: SocketAddr,
    },
    /// A peer speaks an older wire version, so its datagrams are refused.
    OldPeer(SocketAddr),
    SameName {
        name: String,
        members: [SocketAddr; 2],
    },
    /// A live member confirms no events.
    OutOfContact(String),
    /// Queries of other members were dropped, because too many were open.
    QueriesDropped,
    /// In a cluster without keys and without a network name, the address of a dead member has answered with another
    /// name.
    AddressReused {
        address: SocketAddr,
        names: [String; 2],
    },
    /// The machine had no route when the agent derived its address.
    GuessedAddress(SocketAddr),
    /// The kernel dropped datagrams because the receive buffer was full.
    FullBuffer,
    /// Long datagrams get lost: members succeed in exchanging their lists only with short ones.
    LongDatagramsLost,
    /// The key-value state of some members does not fit into the memory limit `state_memory`.
    StateMemoryFull,
    /// A newer state of this member has been known for a long time, but has not arrived.
    StateLags(String),
    /// An event of this member exceeded this agent's `datagram_max`.
    EventTooLong(String),
    /// An event or query of this member did not have the layout that agents write.
    UnnamedEvent(String),
    ReceiveFailed(String),
    #[cfg(feature = "tls")]
    Tls(crate::tls::TlsTrouble),
}

impl Diagnosis {
    /// Returns true if the trouble is certain, and false if a mere delay or a lost datagram can look the same.
    pub(crate) const fn is_certain(&self) -> bool {
        #[cfg(feature = "tls")]
        if let Self::Tls(trouble) = self {
            return trouble.is_certain();
        }

        !matches!(
            self,
            Self::NoAnswer(_)
                | Self::Resolving(_)
                | Self::SeedSourcePending
                | Self::NotReached { .. }
                | Self::Misadvertised { .. }
        )
    }

    /// Returns the text that says what is wrong. It also identifies the trouble when repeated warnings are suppressed.
    pub(super) fn cause(&self) -> String {
        match self {
            Self::NoAnswer(seed) => format!("no answer from {seed}"),
            Self::Resolving(host) => format!("{host} is not resolved yet"),
            Self::Unresolved { host, .. } => format!("cannot resolve {host}"),
            Self::SeedSourcePending => "the seeds are not known yet".to_owned(),
            Self::SeedSourceFailed { .. } => "cannot get the list of seeds".to_owned(),
            Self::OtherAddressFamily(peer) => format!("{peer} uses another address family"),
            Self::SendFailed { from, to, reason } => format!("cannot send from {from} to {to}: {reason}"),
            Self::OtherNetwork(from) => format!("{from} is in another network"),
            Self::OtherKeys(from) => format!("{from} has other keys"),
            Self::SameAddress(peer) => format!("{peer} advertises the same address as this agent"),
            Self::NotReached { by, advertised, .. } => {
                format!("{by} does not reach this agent at its advertised address {advertised}")
            }
            Self::Misadvertised { seed, member } => format!("{seed} advertises {member}, which does not respond"),
            Self::OldPeer(from) => format!("{from} runs an older release"),
            Self::SameName { name, members: [one, other] } => format!("{one} and {other} are both called {name}"),
            Self::OutOfContact(name) => format!("{} confirms no events, and may miss some", name.escape_debug()),
            Self::QueriesDropped => "queries of others were dropped without a response".to_owned(),
            Self::AddressReused { address, names: [old, new] } => {
                format!(
                    "{} has joined at {address}, the address of {}",
                    new.escape_debug(),
                    old.escape_debug()
                )
            }
            Self::GuessedAddress(own) => format!("this machine has no route to a seed, so {own} is a guess"),
            Self::FullBuffer => "datagrams get lost since the receive buffer is full".to_owned(),
            Self::StateMemoryFull => "there is no room for the state of some members, so readers miss it".to_owned(),
            Self::StateLags(name) => format!("changes to the state of {} do not arrive", name.escape_debug()),
            Self::UnnamedEvent(name) => format!(
                "events or queries of {} have no name, and are dropped",
                name.escape_debug()
            ),
            Self::EventTooLong(name) => format!("{} has a greater datagram_max than this agent", name.escape_debug()),
            Self::ReceiveFailed(reason) => format!("cannot receive datagrams: {reason}"),
            Self::LongDatagramsLost => "long datagrams get lost on the way to members".to_owned(),
            #[cfg(feature = "tls")]
            Self::Tls(trouble) => trouble.cause(),
        }
    }

    pub(super) fn remedy(&self) -> String {
        let text = match self {
            Self::NoAnswer(_) => {
                "is an agent there, with the same network and keyring, and is the UDP port open? \
                 If that agent has --tls-certificate, this one needs it too."
            }
            Self::Resolving(_) => "waiting for the name server",
            Self::SeedSourcePending => "waiting for the command or function that lists them",
            Self::Unresolved { pause, reason, .. } | Self::SeedSourceFailed { pause, reason } => {
                &format!("trying again in {} s ({reason})", pause.as_secs())
            }
            Self::OtherAddressFamily(_) => "all members need IPv4 or all IPv6: change --bind or the seed",
            Self::SendFailed { .. } => "check --bind, and the addresses, routes and firewall of this machine",
            Self::OtherNetwork(_) => "give both the same --network",
            Self::OtherKeys(_) => "both need the same --keyring; a member that missed a rotation needs the new one",
            Self::SameAddress(_) => "give each its own --advertise",
            Self::NotReached { seen, .. } => &format!(
                "set --advertise to an address and UDP port that lead here (it is seen at {})",
                seen.ip()
            ),
            Self::Misadvertised { .. } => "correct --advertise of that agent, or open its port",
            Self::OldPeer(_) => &format!("upgrade it to {RELEASE_MIN} or later"),
            Self::SameName { .. } => "give each its own --name, unless one has just replaced the other",
            Self::OutOfContact(_) => "check the direct path to it, also for datagrams of datagram_max bytes",
            Self::QueriesDropped => {
                &format!("at most {INCOMING_QUERIES_MAX} can be open: send fewer, or with a shorter timeout")
            }
            Self::AddressReused { .. } => {
                "if it is of another cluster, the two have merged. Give each its own --network or --keyring"
            }
            Self::GuessedAddress(_) => "set --bind if the others cannot reach that address",
            Self::FullBuffer => "sysctl -w net.core.rmem_max=8388608, and restart the agent",
            Self::StateMemoryFull => "raise --state-memory, or store less",
            Self::StateLags(_) => "check for loss on the way, also of datagrams of datagram_max bytes",
            Self::UnnamedEvent(_) => "let that program start them with Node::broadcast and Node::query of gossip-core",
            Self::EventTooLong(_) => {
                "its long events arrive, but cannot be passed on. Set the same value under [protocol] on all hosts"
            }
            Self::ReceiveFailed(_) => "check this program's transport",
            Self::LongDatagramsLost => &format!(
                "set datagram_max = {} under [protocol] on all hosts",
                gossip_core::SHORT_LEN
            ),
            #[cfg(feature = "tls")]
            Self::Tls(trouble) => &trouble.remedy(),
        };

        text.to_owned()
    }
}

impl fmt::Display for Diagnosis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.cause(), self.remedy())
    }
}

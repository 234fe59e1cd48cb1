//! The connections (links) between agents and the server in the control plane's simulation. Like a TCP connection, a
//! link delivers messages in order until it breaks. "Down" is the direction to the agent, and "up" the direction to the
//! server.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use hearsay_control::session::{FromHost, ToHost};
use hearsay_seeds::RandomStream;

/// The longest time that either end needs to notice that its link is broken. It corresponds to two pings.
const BREAK_DETECTION_MAX: Duration = Duration::from_secs(10);

/// Something that an agent reads from its link.
#[derive(Debug, Clone)]
pub(super) enum DownMessage {
    Message(ToHost),
    /// The server ends the session.
    Refused(RefusalReason),
}

/// The reason why the server refuses or ends an agent's session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RefusalReason {
    /// The refusal is temporary, and the agent may get a session later.
    Temporary,
    /// The server does not know the agent's key.
    UnknownKey,
    /// The host was removed.
    Removed,
    /// The agent's state is outdated, as after the restore of a backup.
    OldState,
}

/// A connection between one agent and the server.
#[derive(Debug)]
struct Link {
    host: String,
    /// The key with which the agent authenticates.
    key: String,
    down: VecDeque<DownMessage>,
    up: VecDeque<FromHost>,
    is_broken: bool,
    /// The time at which the agent notices the break. It is `Duration::MAX` while the link works, and `None` once the
    /// agent has left the link.
    agent_notices_at: Option<Duration>,
    /// The time at which the server notices the break, with the same special values as for the agent.
    server_notices_at: Option<Duration>,
}

/// All links by their number.
#[derive(Debug, Default)]
pub(super) struct Network {
    links: BTreeMap<u64, Link>,
    /// The number of the newest link.
    last_link: u64,
    /// The number of messages sent so far, for the run's statistics.
    pub(super) messages: u64,
}

impl Network {
    /// Opens a link with `hello` as its first message, and returns the link's number.
    pub(super) fn dial(&mut self, host: &str, key: &str, hello: FromHost) -> u64 {
        self.last_link += 1;
        let link = Link {
            host: host.to_owned(),
            key: key.to_owned(),
            down: VecDeque::new(),
            up: [hello].into(),
            is_broken: false,
            agent_notices_at: Some(Duration::MAX),
            server_notices_at: Some(Duration::MAX),
        };
        self.links.insert(self.last_link, link);
        self.last_link
    }

    /// Sends a message to an agent. A broken link drops it.
    pub(super) fn send_down(&mut self, link: u64, message: DownMessage) {
        if let Some(link) = self.links.get_mut(&link).filter(|link| !link.is_broken) {
            self.messages += 1;
            link.down.push_back(message);
        }
    }

    /// Sends a message to the server. A broken link drops it.
    pub(super) fn send_up(&mut self, link: u64, message: FromHost) {
        if let Some(link) = self.links.get_mut(&link).filter(|link| !link.is_broken) {
            self.messages += 1;
            link.up.push_back(message);
        }
    }

    /// Returns the next message for an agent.
    pub(super) fn receive_down(&mut self, link: u64) -> Option<DownMessage> {
        self.links.get_mut(&link)?.down.pop_front()
    }

    /// Returns the next message for the server.
    pub(super) fn receive_up(&mut self, link: u64) -> Option<FromHost> {
        self.links.get_mut(&link)?.up.pop_front()
    }

    /// Breaks the links of a host. Some of the messages that are on their way still arrive.
    pub(super) fn cut(&mut self, host: &str, now: Duration, draw: &mut RandomStream) {
        for link in self.links.values_mut().filter(|link| link.host == host) {
            link.cut(now, draw);
        }
    }

    /// Breaks all links because the server has died. The agents notice within a second.
    pub(super) fn on_server_death(&mut self, now: Duration, draw: &mut RandomStream) {
        for link in self.links.values_mut() {
            link.cut(now, draw);
            link.server_notices_at = None;
            link.agent_notices_at = link.agent_notices_at.map(|at| at.min(now + Duration::from_secs(1)));
        }
        self.remove_closed_links();
    }

    /// Closes the server's end of a link, and tells the agent the reason. Everything that the server sent before still
    /// arrives.
    pub(super) fn close_server_end(&mut self, link: u64, reason: RefusalReason, now: Duration) {
        self.send_down(link, DownMessage::Refused(reason));
        if let Some(link) = self.links.get_mut(&link) {
            link.is_broken = true;
            link.server_notices_at = None;
            link.agent_notices_at = link.agent_notices_at.map(|at| at.min(now + BREAK_DETECTION_MAX));
        }
        self.remove_closed_links();
    }

    /// Closes the agent's end of a link. Everything that the agent sent before still arrives.
    pub(super) fn close_agent_end(&mut self, link: u64, now: Duration) {
        if let Some(link) = self.links.get_mut(&link) {
            link.is_broken = true;
            link.agent_notices_at = None;
            link.server_notices_at = link.server_notices_at.map(|at| at.min(now + BREAK_DETECTION_MAX));
        }
        self.remove_closed_links();
    }

    /// Removes the links that both ends have left.
    fn remove_closed_links(&mut self) {
        self.links
            .retain(|_, link| link.agent_notices_at.is_some() || link.server_notices_at.is_some());
    }

    /// Returns whether the agent notices that its link is broken.
    pub(super) fn agent_notices_break(&self, link: u64, now: Duration) -> bool {
        self.links
            .get(&link)
            .is_none_or(|link| link.agent_notices_at.is_none_or(|at| at <= now))
    }

    /// Returns whether the server notices that a link is broken.
    pub(super) fn server_notices_break(&self, link: u64, now: Duration) -> bool {
        self.links.get(&link).is_none_or(|link| {
            link.server_notices_at
                .is_none_or(|at| at <= now || (link.agent_notices_at.is_none() && link.up.is_empty()))
        })
    }

    /// Returns the number, host and key of each link that the server has not left.
    pub(super) fn server_links(&self) -> Vec<(u64, String, String)> {
        let links = self.links.iter().filter(|(_, link)| link.server_notices_at.is_some());
        links
            .map(|(&number, link)| (number, link.host.clone(), link.key.clone()))
            .collect()
    }
}

impl Link {
    /// Breaks the link. A random tail of the messages in transit is lost, and each end notices after a random delay.
    fn cut(&mut self, now: Duration, draw: &mut RandomStream) {
        if self.is_broken {
            return;
        }

        self.is_broken = true;
        self.down.truncate(draw.below(self.down.len() as u64 + 1) as usize);
        self.up.truncate(draw.below(self.up.len() as u64 + 1) as usize);
        for end in [&mut self.agent_notices_at, &mut self.server_notices_at] {
            *end = end.map(|_| now + draw.duration_between(Duration::ZERO, BREAK_DETECTION_MAX));
        }
    }
}

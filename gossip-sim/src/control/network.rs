//! The connections (links) between agents and the server in the control plane's simulation. Like a TCP connection, a
//! link delivers messages in order until it breaks. "Down" is the direction to the agent, and "up" the direction to the
//! server.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use control::session::{FromHost, ToHost};

use crate::chaos::draw::Draw;

/// The longest time that either end needs to notice that its link is broken. It corresponds to two pings.
const SILENCE: Duration = Duration::from_secs(10);

/// Something that an agent reads from its link.
#[derive(Debug, Clone)]
pub(super) enum Down {
    Message(ToHost),
    /// The server ends the session.
    Refused(Refused),
}

/// The reason why the server refuses or ends an agent's session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Refused {
    /// The refusal is temporary, and the agent may get a session later.
    Now,
    /// The server does not know the agent's key.
    Unknown,
    /// The host was removed.
    Removed,
    /// The agent's state is outdated, as after the restore of a backup.
    Old,
}

/// A connection between one agent and the server.
#[derive(Debug)]
struct Link {
    host: String,
    /// The key with which the agent authenticates.
    key: String,
    down: VecDeque<Down>,
    up: VecDeque<FromHost>,
    is_broken: bool,
    /// The time at which the agent notices the break. It is `Duration::MAX` while the link works, and `None` once the
    /// agent has left the link.
    agent: Option<Duration>,
    /// The time at which the server notices the break, with the same special values as for the agent.
    server: Option<Duration>,
}

/// All links by their number.
#[derive(Debug, Default)]
pub(super) struct Network {
    links: BTreeMap<u64, Link>,
    /// The number of the newest link.
    last: u64,
    /// The number of messages sent so far, for the run's statistics.
    pub(super) messages: u64,
}

impl Network {
    /// Opens a link with `hello` as its first message, and returns the link's number.
    pub(super) fn dial(&mut self, host: &str, key: &str, hello: FromHost) -> u64 {
        self.last += 1;
        let link = Link {
            host: host.to_owned(),
            key: key.to_owned(),
            down: VecDeque::new(),
            up: [hello].into(),
            is_broken: false,
            agent: Some(Duration::MAX),
            server: Some(Duration::MAX),
        };
        self.links.insert(self.last, link);
        self.last
    }

    /// Sends a message to an agent. A broken link drops it.
    pub(super) fn send_down(&mut self, link: u64, message: Down) {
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
    pub(super) fn receive_down(&mut self, link: u64) -> Option<Down> {
        self.links.get_mut(&link)?.down.pop_front()
    }

    /// Returns the next message for the server.
    pub(super) fn receive_up(&mut self, link: u64) -> Option<FromHost> {
        self.links.get_mut(&link)?.up.pop_front()
    }

    /// Breaks the links of a host. Some of the messages that are on their way still arrive.
    pub(super) fn cut(&mut self, host: &str, now: Duration, draw: &mut Draw) {
        for link in self.links.values_mut().filter(|link| link.host == host) {
            link.cut(now, draw);
        }
    }

    /// Breaks all links because the server has died. The agents notice within a second.
    pub(super) fn end_server(&mut self, now: Duration, draw: &mut Draw) {
        for link in self.links.values_mut() {
            link.cut(now, draw);
            link.server = None;
            link.agent = link.agent.map(|at| at.min(now + Duration::from_secs(1)));
        }
        self.clean();
    }

    /// Closes the server's end of a link, and tells the agent the reason. Everything that the server sent before still
    /// arrives.
    pub(super) fn leave_server(&mut self, link: u64, reason: Refused, now: Duration) {
        self.send_down(link, Down::Refused(reason));
        if let Some(link) = self.links.get_mut(&link) {
            link.is_broken = true;
            link.server = None;
            link.agent = link.agent.map(|at| at.min(now + SILENCE));
        }
        self.clean();
    }

    /// Closes the agent's end of a link. Everything that the agent sent before still arrives.
    pub(super) fn leave_agent(&mut self, link: u64, now: Duration) {
        if let Some(link) = self.links.get_mut(&link) {
            link.is_broken = true;
            link.agent = None;
            link.server = link.server.map(|at| at.min(now + SILENCE));
        }
        self.clean();
    }

    /// Removes the links that both ends have left.
    fn clean(&mut self) {
        self.links
            .retain(|_, link| link.agent.is_some() || link.server.is_some());
    }

    /// Returns whether the agent notices that its link is broken.
    pub(super) fn is_over_for_agent(&self, link: u64, now: Duration) -> bool {
        self.links
            .get(&link)
            .is_none_or(|link| link.agent.is_none_or(|at| at <= now))
    }

    /// Returns whether the server notices that a link is broken.
    pub(super) fn is_over_for_server(&self, link: u64, now: Duration) -> bool {
        self.links.get(&link).is_none_or(|link| {
            link.server
                .is_none_or(|at| at <= now || (link.agent.is_none() && link.up.is_empty()))
        })
    }

    /// Returns the number, host and key of each link that the server has not left.
    pub(super) fn at_server(&self) -> Vec<(u64, String, String)> {
        let links = self.links.iter().filter(|(_, link)| link.server.is_some());
        links
            .map(|(&number, link)| (number, link.host.clone(), link.key.clone()))
            .collect()
    }
}

impl Link {
    /// Breaks the link. A random tail of the messages in transit is lost, and each end notices after a random delay.
    fn cut(&mut self, now: Duration, draw: &mut Draw) {
        if self.is_broken {
            return;
        }

        self.is_broken = true;
        self.down.truncate(draw.below(self.down.len() as u64 + 1) as usize);
        self.up.truncate(draw.below(self.up.len() as u64 + 1) as usize);
        for end in [&mut self.agent, &mut self.server] {
            *end = end.map(|_| now + draw.time(Duration::ZERO, SILENCE));
        }
    }
}

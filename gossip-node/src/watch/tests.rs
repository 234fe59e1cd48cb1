use std::net::SocketAddr;
use std::time::Duration;

use gossip_core::Instant;
use gossip_core::raw::Evidence;

use super::watchers::{WATCHERS_MAX, Watchers};
use super::watching::{Action, DialId, DialNews, Ending, FIRST_WAIT, Watching};
use super::wire::{Ends, Path, Ticket, TicketMessage};

const TICKET: Ticket = Ticket([7; 16]);
const MEMBER: SocketAddr = address(1);
const REFUSED: Evidence = Evidence::Refused { after: Duration::ZERO };

const fn address(port: u16) -> SocketAddr {
    SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), port)
}

/// A watcher of `MEMBER` that has begun to connect.
struct Watcher {
    watching: Watching,
    now: Instant,
    dial: Option<DialId>,
}

impl Watcher {
    fn connecting() -> Self {
        let mut watching = Watching::default();
        watching.set_watched(Instant::ZERO, &[(MEMBER, 0)]);
        let now = Instant::ZERO + FIRST_WAIT;
        watching.handle_timeout(now, |_| false);
        assert_eq!(watching.poll_action(), Some(Action::AskForTicket(MEMBER)));

        watching.handle_ticket(MEMBER, TICKET);
        let mut watcher = Self { watching, now, dial: None };
        assert_eq!(watcher.hears(&[]), []);
        watcher
    }

    fn open(path: Path) -> Self {
        let mut watcher = Self::connecting();
        assert_eq!(watcher.hears(&[DialNews::Accepted, DialNews::Welcomed(path)]), []);
        watcher
    }

    /// Gives news about the latest connection, and returns the evidence that follows.
    fn hears(&mut self, all: &[DialNews]) -> Vec<Evidence> {
        let mut reported = Vec::new();
        for news in std::iter::once(None).chain(all.iter().copied().map(Some)) {
            if let Some(news) = news {
                self.watching.handle_news(self.now, self.dial.unwrap(), news);
            }
            while let Some(action) = self.watching.poll_action() {
                match action {
                    Action::Dial(id, _) => self.dial = Some(id),
                    Action::Report { evidence, .. } => reported.push(evidence),
                    Action::AskForTicket(_) | Action::HangUp(_) => {}
                }
            }
        }
        reported
    }
}

#[test]
fn only_an_orderly_close_of_a_direct_connection_is_strong_evidence() {
    for (path, ending, expected) in [
        (Path::Direct, Ending::Closed, &[Evidence::Closed, REFUSED][..]),
        (Path::Direct, Ending::Reset, &[Evidence::Broken, REFUSED]),
        (Path::Indirect, Ending::Closed, &[Evidence::Broken, REFUSED]),
        (Path::Direct, Ending::Dismissed, &[]),
    ] {
        let news = [ending, Ending::Refused].map(DialNews::Ended);
        assert_eq!(Watcher::open(path).hears(&news), expected, "{path:?} {ending:?}");
    }
}

#[test]
fn a_connection_that_was_never_open_proves_nothing() {
    for ending in [Ending::Refused, Ending::Unreachable, Ending::Closed, Ending::Reset] {
        assert_eq!(Watcher::connecting().hears(&[DialNews::Ended(ending)]), []);
        assert_eq!(
            Watcher::connecting().hears(&[DialNews::Accepted, DialNews::Ended(ending)]),
            []
        );
    }
}

#[test]
fn a_dying_listener_may_accept_the_first_new_connections() {
    let [closed, reset, refused] = [Ending::Closed, Ending::Reset, Ending::Refused].map(DialNews::Ended);
    assert_eq!(
        Watcher::open(Path::Direct).hears(&[closed, DialNews::Accepted, reset, refused]),
        [Evidence::Closed, Evidence::Accepted, Evidence::Closed, REFUSED]
    );

    let mut watcher = Watcher::open(Path::Direct);
    let reported = watcher.hears(&[closed, DialNews::Accepted].repeat(10));
    assert_eq!(reported, [Evidence::Closed, Evidence::Accepted].repeat(3));
}

#[test]
fn a_new_life_or_a_cut_ends_the_connection() {
    let mut restarted = Watcher::open(Path::Direct);
    restarted.watching.set_watched(restarted.now, &[(MEMBER, 1)]);
    let mut cut_off = Watcher::open(Path::Direct);
    cut_off.watching.handle_timeout(cut_off.now, |_| true);

    for mut watcher in [restarted, cut_off] {
        assert_eq!(watcher.watching.poll_action(), Some(Action::HangUp(MEMBER)));
        assert_eq!(watcher.hears(&[DialNews::Ended(Ending::Closed)]), []);
    }
}

#[test]
fn a_member_that_grants_no_ticket_is_asked_ever_more_rarely() {
    let mut watching = Watching::default();
    watching.set_watched(Instant::ZERO, &[(MEMBER, 0)]);

    let mut asked = 0;
    while let Some(now) = watching
        .poll_timeout()
        .filter(|&due| due < Instant::from_millis(3_600_000))
    {
        watching.handle_timeout(now, |_| false);
        assert_eq!(watching.poll_action(), Some(Action::AskForTicket(MEMBER)));
        asked += 1;
    }
    assert_eq!(asked, 25);
}

#[test]
fn a_blocked_port_costs_no_further_datagrams() {
    let mut watcher = Watcher::connecting();
    watcher.hears(&[DialNews::Ended(Ending::Unreachable)]);
    watcher.watching.handle_timeout(watcher.now + FIRST_WAIT, |_| false);
    assert!(matches!(
        watcher.watching.poll_action(),
        Some(Action::Dial(_, Some(TICKET)))
    ));
}

#[test]
fn a_ticket_admits_one_connection_and_the_tables_are_bounded() {
    let mut watchers = Watchers::new([1, 2]);
    let ticket = watchers.issue_ticket(MEMBER);
    assert_eq!(watchers.issue_ticket(MEMBER), ticket);
    assert!(watchers.admit(TICKET.hello(), ()).is_none());
    assert!(watchers.admit(ticket.hello(), ()).is_some());
    assert!(watchers.admit(ticket.hello(), ()).is_none(), "a replay");

    for port in 1..=100 {
        let ticket = watchers.issue_ticket(address(port));
        assert!(watchers.admit(ticket.hello(), ()).is_some());
        watchers.issue_ticket(address(port));
    }
    let mut connections = 0;
    watchers.retain(|_, ()| {
        connections += 1;
        true
    });
    assert_eq!(connections, WATCHERS_MAX);
    assert_eq!(watchers.counters().map(|(_, count)| count), [101, 2, 2 * 36]);
}

#[test]
fn a_welcome_shows_the_member_and_whether_anything_is_in_between() {
    let ends = Ends { watcher: address(1), watched: address(2) };
    let mapped = Ends {
        watcher: "[::ffff:127.0.0.1]:1".parse().unwrap(),
        ..ends
    };
    let proxied = Ends { watcher: address(3), ..ends };

    assert_eq!(TICKET.read_welcome(TICKET.welcome(mapped), ends), Some(Path::Direct));
    assert_eq!(TICKET.read_welcome(TICKET.welcome(proxied), ends), Some(Path::Indirect));
    assert_eq!(TICKET.read_welcome(Ticket([8; 16]).welcome(ends), ends), None);
}

#[test]
fn decoding_accepts_exactly_what_encoding_writes() {
    let mut accepted = 0;
    for (len, service, kind) in (0..20).flat_map(|len| (0..=255).map(move |kind| (len, 31 + kind / 128, kind % 128))) {
        let mut bytes = vec![service, kind];
        bytes.resize(len, 9);
        if let Some(message) = TicketMessage::decode(&bytes) {
            assert_eq!(message.encode(), bytes);
            accepted += 1;
        }
    }
    assert_eq!(accepted, 2);
}

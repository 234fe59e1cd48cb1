//! Finds out which release each member runs, for `GET /api/members`. Members are asked on demand, so that the version
//! number takes no room in tags or gossip.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use crate::Agent;
use crate::versions::RELEASE_MIN;

/// The maximum number of members that are asked at a time. That many responses fit into Linux's default receive buffer.
const CONCURRENT_CALLS_MAX: usize = 64;

/// The timeout for asking all members. Each silent member occupies one of the concurrent calls for 3 s.
const FETCH_TIMEOUT: Duration = Duration::from_secs(10);

/// The maximum length of a version number that is accepted from a member, in bytes.
const VERSION_LEN_MAX: usize = 32;

/// Asks members for their release. Those that do not respond in time are missing from the result.
pub(super) async fn fetch_versions(agent: &Agent, members: Vec<SocketAddr>) -> BTreeMap<SocketAddr, String> {
    let deadline = Instant::now() + FETCH_TIMEOUT;
    let mut unasked = members.into_iter();
    let mut calls = JoinSet::new();
    let mut versions = BTreeMap::new();

    loop {
        for member in unasked.by_ref().take(CONCURRENT_CALLS_MAX - calls.len()) {
            let agent = agent.clone();
            calls.spawn(async move { (member, agent.handle.downgrade().hello(member).await) });
        }

        let Ok(Some(finished)) = timeout_at(deadline, calls.join_next()).await else {
            return versions;
        };
        if let Ok((member, Ok(response))) = finished
            && let Some(version) = parse_version(&response)
        {
            versions.insert(member, version);
        }
    }
}

/// Reads the release from a response to a hello. An agent that is too old sends no number.
fn parse_version(response: &[u8]) -> Option<String> {
    let [_capabilities, length, rest @ ..] = response else {
        return Some(format!("<{RELEASE_MIN}"));
    };

    let number = rest.get(..usize::from(*length))?;
    let is_valid = (1..=VERSION_LEN_MAX).contains(&number.len()) && number.iter().all(u8::is_ascii_graphic);
    is_valid.then(|| String::from_utf8_lossy(number).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_release_is_read_from_its_response_and_a_malformed_number_is_dropped() {
        assert_eq!(parse_version(b"\x07\x060.1.10 and later additions").unwrap(), "0.1.10");
        assert_eq!(parse_version(b"").unwrap(), "<0.1.4");
        assert_eq!(parse_version(b"\x03").unwrap(), "<0.1.4");

        assert_eq!(parse_version(b"\x07\x00"), None);
        assert_eq!(parse_version(b"\x07\x060.1"), None);
        assert_eq!(parse_version(b"\x07\x04\x1b[2J"), None);
    }
}

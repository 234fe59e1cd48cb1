//! Builds and matches the list of members that a query addresses. The list is either `LABEL…` or `LABEL… "" ADDRESS…`.
//!
//! A label is a member's name, or its address if the name is missing or ambiguous. If the addresses follow, a member
//! must match both a label and an address. This excludes two kinds of member that the query's origin may not know of
//! yet: one with the same name, and one that has taken over the address.

use std::collections::BTreeSet;
use std::net::SocketAddr;

/// Returns true if a query is a request of release 0.1.4. Its first label is one that no member can have as its name.
pub(super) fn is_older_request(to: &[String]) -> bool {
    to.first().is_some_and(|label| label == "\x01" || label == "\x02")
}

/// Appends the addresses to the labels if the whole list fits into `room` bytes. Otherwise returns only the labels.
pub(super) fn with_addresses(labels: Vec<String>, addresses: &BTreeSet<SocketAddr>, room: usize) -> Vec<String> {
    let addresses = addresses.iter().map(SocketAddr::to_string);
    let full_list: Vec<String> = labels.iter().cloned().chain([String::new()]).chain(addresses).collect();
    // A query's frame has one byte for the number of entries, and one before each entry for its length.
    let fits = full_list.len() <= u8::MAX.into() && full_list.iter().map(|text| 1 + text.len()).sum::<usize>() <= room;
    if fits { full_list } else { labels }
}

/// Returns true if a query is for the member with this name and address.
pub(super) fn is_addressed(to: &[String], name: &str, address: SocketAddr) -> bool {
    // Only the IP address and the port are compared, because the scope of an IPv6 address differs between machines.
    let is_own_address = |text: &String| {
        text.parse()
            .is_ok_and(|listed: SocketAddr| (listed.ip(), listed.port()) == (address.ip(), address.port()))
    };

    let (labels, addresses) = to.split_at(to.iter().position(String::is_empty).unwrap_or(to.len()));
    let is_labelled = to.is_empty() || labels.iter().any(|label| label == name || is_own_address(label));
    is_labelled && (addresses.is_empty() || addresses.iter().any(is_own_address))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_exclude_an_unknown_namesake_and_never_cost_payload() {
        let [one, other] = [1, 2].map(|last| SocketAddr::from(([10, 0, 0, last], 7)));
        let list = |room| with_addresses(vec!["db".to_owned()], &[one].into(), room);

        assert_eq!(
            crate::frame::write_query("q", &list(15), b"?").unwrap(),
            &b"\x01q\x03\x02db\x00\x0a10.0.0.1:7?"[..]
        );
        assert_eq!(list(14), ["db"]);
        assert!(
            !is_addressed(&list(15), "web", one),
            "another name has taken the address"
        );

        for (to, expected) in [
            (list(15), [true, false]),
            (list(14), [true; 2]),
            (vec![other.to_string()], [false, true]),
        ] {
            assert_eq!(
                [one, other].map(|address| is_addressed(&to, "db", address)),
                expected,
                "{to:?}"
            );
        }
    }
}

//! Servers outside the database that have had data of homes. A deletion is unfinished until it has reached them all.

use std::sync::atomic::{AtomicBool, Ordering};

use gossip_node::http::Problem;
use server_base::secret;

use super::database::Database;

/// The kind of a place, with the region or the site that uses it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Use<'a> {
    Series(&'a str),
    Cache(&'a str),
    Site(&'a str),
}

#[derive(Debug)]
pub(super) struct Place {
    /// `series:REGION:HASH`, `cache:SITE:HASH` or `site:SITE`. The hash is the address's, so a query needs no escapes.
    pub(super) name: String,
    /// Server and database, without the login.
    pub(super) address: String,
    is_recorded: AtomicBool,
}

impl Place {
    pub(super) fn new(usage: Use<'_>, address: String) -> Self {
        let name = match usage {
            Use::Series(region) => format!("series:{region}:{:.8}", secret::hash(&address)),
            Use::Cache(site) => format!("cache:{site}:{:.8}", secret::hash(&address)),
            Use::Site(site) => format!("site:{site}"),
        };
        Self::named(name, address)
    }

    pub(super) fn named(name: String, address: String) -> Self {
        Self { name, address, is_recorded: AtomicBool::new(false) }
    }

    pub(super) fn usage(&self) -> Option<Use<'_>> {
        let mut parts = self.name.split(':');
        match (parts.next()?, parts.next()?) {
            ("series", region) => Some(Use::Series(region)),
            ("cache", site) => Some(Use::Cache(site)),
            ("site", site) => Some(Use::Site(site)),
            _ => None,
        }
    }

    pub(super) fn is_recorded(&self) -> bool {
        self.is_recorded.load(Ordering::Relaxed)
    }

    /// Belongs between a server's first response and the first write, so that a mistyped address is never recorded.
    pub(super) async fn record(&self, database: &Database) -> Result<(), Problem> {
        if !self.is_recorded() {
            database.add_place(self).await?;
            self.is_recorded.store(true, Ordering::Relaxed);
        }
        Ok(())
    }
}

/// Returns whether two addresses lead to one database, also through recorded ones: a URL may gain and lose hosts.
pub(super) fn is_linked(one: &str, other: &str, recorded: &[Place]) -> bool {
    let (mut reached, mut rest) = (vec![one], Vec::from_iter(recorded.iter().map(|place| place.address.as_str())));
    while let Some(address) = reached.pop() {
        if overlap(address, other) {
            return true;
        }
        reached.extend(rest.extract_if(.., |next| overlap(address, next)));
    }
    false
}

fn overlap(one: &str, other: &str) -> bool {
    let has_common = |ours: &str, theirs: &str| ours.split(',').any(|host| theirs.split(',').any(|it| it == host));
    one == other || split(one).zip(split(other)).is_some_and(|(a, b)| a.1 == b.1 && has_common(a.0, b.0))
}

/// Splits `HOST:PORT,HOST:PORT/DATABASE` after its last port. The host of a Unix socket has slashes too.
fn split(address: &str) -> Option<(&str, &str)> {
    let mut parts = address.match_indices('/').map(|(index, _)| address.split_at(index));
    parts.find(|(hosts, _)| hosts.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok()))
}

#[test]
fn addresses_with_a_common_host_are_one_place() {
    let recorded = [Place::named(String::new(), "/run/a:1,b:1/d".to_owned())];
    let others = ["/run/a:1/d", "b:1,c:1/d", "b:1/e", "b:2/d", "c:1/d"];
    assert_eq!(others.map(|other| is_linked("/run/a:1/d", other, &recorded)), [true, true, false, false, false]);
}

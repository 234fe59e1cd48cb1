//! Identifies the *places* of the provider: the history stores, caches and sites outside its database that have held
//! data of homes. Places are recorded in the database, because the deletion of a home is unfinished until it has
//! reached all of them.

use std::sync::atomic::{AtomicBool, Ordering};

use hearsay_service::secret;

use super::database::Database;
use crate::problem::Problem;

/// The kind of a place, with the region or the site that uses it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PlaceUsage<'a> {
    /// A history store, with the name of its region.
    Series(&'a str),
    /// A cache, with the name of its site.
    Cache(&'a str),
    /// A whole site, with its name.
    Site(&'a str),
}

/// A history store, cache or site that may hold data of homes.
#[derive(Debug)]
pub(super) struct DataPlace {
    /// `series:REGION:HASH`, `cache:SITE:HASH` or `site:SITE`. The name has a hash in place of the address, so that it
    /// needs no escaping in the query string of a URL.
    pub(super) name: String,
    /// The servers and the database, without the login.
    pub(super) address: String,
    /// True once this process has recorded the place in the database.
    is_recorded: AtomicBool,
}

impl DataPlace {
    pub(super) fn new(usage: PlaceUsage<'_>, address: String) -> Self {
        let name = match usage {
            PlaceUsage::Series(region) => format!("series:{region}:{:.8}", secret::hash(&address)),
            PlaceUsage::Cache(site) => format!("cache:{site}:{:.8}", secret::hash(&address)),
            PlaceUsage::Site(site) => format!("site:{site}"),
        };
        Self::named(name, address)
    }

    pub(super) fn named(name: String, address: String) -> Self {
        Self { name, address, is_recorded: AtomicBool::new(false) }
    }

    /// Returns the kind of the place as its name encodes it, or `None` if the kind is unknown.
    pub(super) fn usage(&self) -> Option<PlaceUsage<'_>> {
        let mut parts = self.name.split(':');
        match (parts.next()?, parts.next()?) {
            ("series", region) => Some(PlaceUsage::Series(region)),
            ("cache", site) => Some(PlaceUsage::Cache(site)),
            ("site", site) => Some(PlaceUsage::Site(site)),
            _ => None,
        }
    }

    pub(super) fn is_recorded(&self) -> bool {
        self.is_recorded.load(Ordering::Relaxed)
    }

    /// Records the place in the database, unless this process has already done so.
    ///
    /// Call this after the server's first response, so that a mistyped address is never recorded, and before the first
    /// write to the server.
    pub(super) async fn record(&self, database: &Database) -> Result<(), Problem> {
        if !self.is_recorded() {
            database.add_place(self).await?;
            self.is_recorded.store(true, Ordering::Relaxed);
        }
        Ok(())
    }
}

/// Returns whether two addresses lead to the same database. A URL may gain and lose hosts over time, so the addresses
/// may also be linked through a chain of `recorded` addresses.
pub(super) fn is_linked(one: &str, other: &str, recorded: &[DataPlace]) -> bool {
    let mut reached = vec![one];
    let mut unvisited = Vec::from_iter(recorded.iter().map(|place| place.address.as_str()));
    while let Some(address) = reached.pop() {
        if addresses_overlap(address, other) {
            return true;
        }
        reached.extend(unvisited.extract_if(.., |next| addresses_overlap(address, next)));
    }
    false
}

/// Returns whether two addresses are equal, or name the same database and have a host in common.
fn addresses_overlap(one: &str, other: &str) -> bool {
    if one == other {
        return true;
    }

    let (Some((hosts, database)), Some((other_hosts, other_database))) =
        (split_hosts_and_database(one), split_hosts_and_database(other))
    else {
        return false;
    };
    let is_common = |host: &str| other_hosts.split(',').any(|other_host| other_host == host);
    database == other_database && hosts.split(',').any(is_common)
}

/// Splits `HOST:PORT,HOST:PORT/DATABASE` after its last port. The first slash will not do, because the path of a Unix
/// socket can take the place of a host.
fn split_hosts_and_database(address: &str) -> Option<(&str, &str)> {
    let mut parts = address.match_indices('/').map(|(index, _)| address.split_at(index));
    parts.find(|(hosts, _)| {
        hosts
            .rsplit_once(':')
            .is_some_and(|(_, port)| port.parse::<u16>().is_ok())
    })
}

#[test]
fn addresses_with_a_common_host_are_one_place() {
    let recorded = [DataPlace::named(String::new(), "/run/a:1,b:1/d".to_owned())];
    let others = ["/run/a:1/d", "b:1,c:1/d", "b:1/e", "b:2/d", "c:1/d"];
    assert_eq!(
        others.map(|other| is_linked("/run/a:1/d", other, &recorded)),
        [true, true, false, false, false]
    );
}

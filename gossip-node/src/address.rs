//! Determines the agent's own addresses from the settings `bind` and `advertise`, and binds its socket.
//!
//! If the settings name no address, the address is derived from this machine's routes and interfaces, preferably from
//! the route to the seeds.
//!
//! A derived address is on loopback only if all seeds are, or if the machine has no other. Bridges for containers come
//! last among the interfaces. If the advertised address is one of the machine's own, an agent that listens at all
//! addresses sends from it, and an agent without `bind` listens there.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, UdpSocket};
use std::time::Duration;

use gossip_core::{Address as _, SEEDS_MAX};
use if_addrs::Interface;
use tokio::time::sleep;

use crate::seeds::{ResolvedAddress, parse_ip_seed, resolve, split_port};
use crate::socket::Socket;
use crate::{Agent, Config, Driver, Error, PORT, Transport};

/// Addresses outside the local network, which are used to find the default route. Nothing is sent to them: the kernel
/// only reports the source address that it would use.
const ROUTE_PROBE_ADDRESSES: [IpAddr; 2] = [
    IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)),
    IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1)),
];

/// Prefixes of the names of bridges that lead only to the containers and virtual machines of this host.
const INTERNAL_BRIDGES: [&str; 6] = ["docker", "br-", "podman", "cni", "virbr", "lxc"];

/// The interval at which an agent without other members checks whether its address is outdated.
const RECHECK_INTERVAL: Duration = Duration::from_secs(2);

/// The maximum number of retries to find a port that is free for both UDP and TCP.
const PORT_RETRIES_MAX: usize = 8;

/// The addresses of an agent.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LocalAddresses {
    pub(crate) bound: SocketAddr,
    pub(crate) advertised: SocketAddr,
    /// The address from which the socket sends, or `None` if the kernel chooses one for each route.
    pub(crate) source: Option<IpAddr>,
    /// The port at which a seed without a port is tried, in addition to [`PORT`].
    pub(crate) seed_port: u16,
    /// True if the address was derived while the machine had neither a route to a seed nor a default route.
    pub(crate) is_guess: bool,
    /// True if the address was derived without a route to a seed, so that it may be on the wrong network.
    pub(crate) lacks_seed_route: bool,
    /// True if the addresses are those of an application's transport, so that they do not depend on this machine.
    pub(crate) is_from_transport: bool,
}

impl LocalAddresses {
    /// Returns true if datagrams to the advertised address need translation to reach the socket.
    pub(crate) fn is_mapped(&self) -> bool {
        self.source != Some(self.advertised.ip()) || self.bound.port() != self.advertised.port()
    }
}

/// The addresses to which the settings resolve on this machine at one moment.
struct AddressChoice {
    /// Address to bind.
    address: SocketAddr,
    /// The address at which the socket is reached, normally an address of this machine.
    local_ip: IpAddr,
    /// The address to advertise.
    advertised_ip: IpAddr,
    advertised_port: Option<u16>,
    basis: AddressBasis,
}

/// The reason why an agent has chosen its address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum AddressBasis {
    Settings,
    RouteToSeed,
    DefaultRoute,
    /// No route supports the address.
    Guess,
}

impl AddressChoice {
    /// Returns the address from which to send, or `None` if the kernel has to choose it.
    fn source(&self) -> Option<IpAddr> {
        Some(self.local_ip).filter(|&local_ip| local_ip == self.address.ip() || is_local(local_ip))
    }

    /// Returns the agent's addresses, now that its socket is bound to `bound`.
    fn bound_to(&self, bound: SocketAddr) -> LocalAddresses {
        LocalAddresses {
            bound,
            advertised: SocketAddr::new(self.advertised_ip, self.advertised_port.unwrap_or(bound.port())),
            source: self.source(),
            seed_port: if self.address.port() == 0 {
                PORT
            } else {
                self.address.port()
            },
            is_guess: self.basis == AddressBasis::Guess,
            lacks_seed_route: matches!(self.basis, AddressBasis::DefaultRoute | AddressBasis::Guess),
            is_from_transport: false,
        }
    }
}

impl Agent {
    /// Waits until this agent knows no other live member, and a newly started agent would use another address of this
    /// machine. Returns that address. This happens if the agent started before the network was up, or if the machine's
    /// address has changed. With [`follow_seed_route`](Config::follow_seed_route), it also happens if the agent took
    /// the address of the default route, and its seeds now turn out to be on another network.
    ///
    /// An agent keeps its address. To follow the change, stop the agent and start another.
    ///
    /// # Errors
    /// Returns [`Error::Ended`] if the agent has ended.
    pub async fn address_outdated(&self) -> Result<IpAddr, Error> {
        loop {
            sleep(RECHECK_INTERVAL).await;

            let Some((current, config)) = self.with(Driver::address_inputs_if_alone).await? else {
                continue;
            };
            let is_doubtful = current.is_guess || current.source.is_some_and(|source| !is_local(source));
            let awaits_seed_route = config.follow_seed_route && current.lacks_seed_route;

            if (is_doubtful || awaits_seed_route)
                && let Ok(AddressChoice { local_ip, basis, .. }) = choose_addresses(&config).await
                && (is_doubtful || basis == AddressBasis::RouteToSeed)
                && Some(local_ip) != current.source
                && !local_ip.is_loopback()
                && is_local(local_ip)
            {
                return Ok(local_ip);
            }
        }
    }
}

impl Driver {
    /// Returns the agent's addresses, and the configuration from which a new agent would choose its own. Returns `None`
    /// if the agent has another live member or a transport.
    fn address_inputs_if_alone(&mut self) -> Option<(LocalAddresses, Config)> {
        let book = &self.network.seed_book;
        let own = book.own_addresses();
        let is_movable = self.node.live_members() < 2 && !own.is_from_transport;
        is_movable.then(|| (own, with_more_seeds(&self.config, book.found.source_seeds())))
    }
}

/// Returns true unless the settings name the IP address to listen at.
pub(crate) fn depends_on_seeds(config: &Config) -> bool {
    let bound = config.bind.as_deref().and_then(parse_ip_seed);
    bound.is_none_or(|bound| bound.ip.is_unspecified())
}

/// Returns a configuration for choosing an address, in which `seeds` follow the configured ones.
pub(crate) fn with_more_seeds(config: &Config, seeds: &[String]) -> Config {
    let mut config = config.clone();
    config.join.extend(seeds.iter().take(SEEDS_MAX).cloned());
    config
}

/// Uses an application's transport in place of a socket. The agent gets the transport's address.
pub(crate) fn adopt_transport(
    config: &Config,
    transport: Box<dyn Transport>,
) -> Result<(Socket, LocalAddresses), Error> {
    let conflicting = [("bind", &config.bind), ("advertise", &config.advertise)]
        .into_iter()
        .find(|(_, text)| text.is_some());
    if let Some((key, _)) = conflicting {
        return Err(Error::config(
            key,
            "an agent with a transport has the transport's address: omit this",
        ));
    }

    if config.uses_tls() {
        let reason = "an agent with a transport cannot also gossip over TLS: omit one of them";
        return Err(Error::config("tls_certificate", reason));
    }

    let address = transport.address().canonical();
    if address.ip().is_unspecified() || address.port() == 0 {
        return Err(Error::config(
            "bind",
            format!("others cannot reach {address}: give the transport another address"),
        ));
    }
    check_families(address.ip(), address.ip(), &config.join)?;

    let addresses = LocalAddresses {
        bound: address,
        advertised: address,
        source: Some(address.ip()),
        seed_port: address.port(),
        is_guess: false,
        lacks_seed_route: false,
        is_from_transport: true,
    };
    Ok((Socket::from_transport(transport), addresses))
}

/// Binds the socket that the settings describe, and returns it with the agent's addresses.
pub(crate) async fn bind(config: &Config) -> Result<(Socket, LocalAddresses), Error> {
    let choice = choose_addresses(config).await?;
    let address = choice.address;
    let source = choice.source();

    let open = || {
        let socket = Socket::bind(address, source).map_err(|source| Error::Bind { address, source })?;
        Ok::<_, Error>((socket.bound_address().unwrap_or(address), socket))
    };
    let (mut bound, mut socket) = open()?;

    // Long messages travel over TCP, at the port with the same number as the UDP port. But the kernel chooses a UDP
    // port without regard to TCP.
    if address.port() == 0 && config.long_messages {
        for _ in 0..PORT_RETRIES_MAX {
            if TcpListener::bind(bound).is_err() {
                (bound, socket) = open()?;
            }
        }
    }

    Ok((socket, choice.bound_to(bound)))
}

/// Listens at the TCP address that the settings describe, and returns the listener with the agent's addresses.
#[cfg(feature = "tls")]
pub(crate) async fn bind_tcp(config: &Config) -> Result<(tokio::net::TcpListener, LocalAddresses), Error> {
    let choice = choose_addresses(config).await?;
    let bind_error = |source| Error::Bind { address: choice.address, source };

    let listener = crate::socket::listen_tcp(choice.address).map_err(bind_error)?;
    let bound = listener.local_addr().map_err(bind_error)?;
    Ok((listener, choice.bound_to(bound)))
}

/// Resolves the settings `bind` and `advertise` to addresses, and derives any address that they leave open.
async fn choose_addresses(config: &Config) -> Result<AddressChoice, Error> {
    let (bind_setting, port) = resolve_setting("bind", config.bind.as_deref(), &config.join).await?;
    let (advertise_setting, advertised_port) =
        resolve_setting("advertise", config.advertise.as_deref(), &config.join).await?;
    if advertise_setting.is_some_and(|ip| ip.is_unspecified() || ip.is_multicast()) || advertised_port == Some(0) {
        let text = config.advertise.as_deref().unwrap_or_default();
        return Err(Error::config(
            "advertise",
            format!("others cannot reach {text}: name an address, or omit it"),
        ));
    }

    let is_port_only = config.bind.as_deref().is_some_and(|text| split_port(text).0.is_empty());
    let (local_ip, basis) = match (bind_setting, advertise_setting) {
        (Some(ip), _) if !ip.is_unspecified() => (ip, AddressBasis::Settings),
        (_, Some(ip)) if bind_setting.is_some() || is_port_only || is_local(ip) => (ip, AddressBasis::Settings),
        // A socket at `[::]` serves both families, so only an IPv4 bind address restricts the family.
        _ => derive_address(&config.join, advertise_setting.or(bind_setting.filter(IpAddr::is_ipv4))).await,
    };

    let ip = bind_setting.unwrap_or(if is_port_only { unspecified(local_ip) } else { local_ip });
    let address = SocketAddr::new(ip, port.unwrap_or(PORT));
    let advertised_ip = advertise_setting.unwrap_or(local_ip);
    check_families(ip, advertised_ip, &config.join)?;
    Ok(AddressChoice {
        address,
        local_ip,
        advertised_ip,
        advertised_port,
        basis,
    })
}

/// Checks that the address families match. Fails if the socket cannot serve the family of the advertised address, or if
/// all seeds are IP addresses of the other family.
fn check_families(bound: IpAddr, advertised: IpAddr, seeds: &[String]) -> Result<(), Error> {
    let mismatch = |key, ip: IpAddr, agent_side: String| {
        let family = if ip.is_ipv4() { "IPv4" } else { "IPv6" };
        Err(Error::config(
            key,
            format!("{ip} is {family}, and this agent {agent_side}"),
        ))
    };

    if advertised.is_ipv4() != bound.is_ipv4() && bound != Ipv6Addr::UNSPECIFIED {
        return mismatch("advertise", advertised, format!("is bound to {bound}"));
    }

    let ip_of_other_family = |seed: &String| {
        parse_ip_seed(seed)
            .map(|found| found.ip)
            .filter(|ip| ip.is_ipv4() != advertised.is_ipv4())
    };
    let mismatched_seeds: Option<Vec<_>> = seeds.iter().map(ip_of_other_family).collect();
    match mismatched_seeds.as_deref() {
        Some(&[seed, ..]) if bound == advertised => mismatch("join", seed, format!("is bound to {bound}")),
        Some(&[seed, ..]) => mismatch("join", seed, format!("advertises {advertised}")),
        _ => Ok(()),
    }
}

/// Resolves the value of the setting `key`: an IP address, interface, subnet or host name, with an optional port.
/// Returns the address and the port. The address is `None` if it is to be derived.
async fn resolve_setting(
    key: &'static str,
    text: Option<&str>,
    seeds: &[String],
) -> Result<(Option<IpAddr>, Option<u16>), Error> {
    let (host, port) = split_port(text.unwrap_or_default());
    if host.is_empty() || parse_ip_seed(host).is_some() {
        return Ok((parse_ip_seed(host).map(|found| found.ip), port));
    }

    // A bare number is refused, because the system's resolver would read it as an IPv4 address.
    if host.parse::<u16>().is_ok() {
        return Err(Error::config(
            key,
            format!("{host} is no address: for a port write :{host}"),
        ));
    }

    let local_interfaces = usable_interfaces();
    let invalid = |problem: String| {
        let known: Vec<_> = local_interfaces
            .iter()
            .map(|interface| format!("{} ({})", interface.ip(), interface.name))
            .collect();
        Error::config(key, format!("{problem}. This machine has {}", known.join(", ")))
    };

    let matches = |interface: &&Interface| interface.name == host || is_in_subnet(interface.ip(), host) == Some(true);
    let mut ips: Vec<IpAddr> = local_interfaces.iter().filter(matches).map(Interface::ip).collect();
    if ips.is_empty() && host.contains('/') {
        return Err(invalid(format!(
            "{host:?} is no subnet with an address of this machine"
        )));
    }
    if ips.is_empty() {
        let unknown = |error| {
            invalid(format!(
                "{host:?} is no IP address, interface with an address or host ({error})"
            ))
        };
        let found = resolve(host).await.map_err(unknown)?;
        // This skips a loopback address to which the machine's own name resolves, as other machines cannot use it.
        ips.extend(found.iter().filter(|found| !found.is_own_name).map(|found| found.ip));
    }

    // Among several candidates, a local address is preferred, then the source address towards the seeds, and then an
    // address of the same family as that source (IPv4 if there is none).
    let seed_source = if ips.len() > 1 {
        source_towards_seeds(seeds, None).await
    } else {
        None
    };
    let wants_ipv4 = seed_source.is_none_or(|ip| ip.is_ipv4());
    let best = ips
        .into_iter()
        .min_by_key(|&ip| (!is_local(ip), Some(ip) != seed_source, ip.is_ipv4() != wants_ipv4));
    Ok((best, port))
}

/// Returns whether `ip` is in `subnet`, or `None` if the text is not a subnet of the same address family.
fn is_in_subnet(ip: IpAddr, subnet: &str) -> Option<bool> {
    let (network, prefix) = subnet.split_once('/')?;
    let common = match (ip, network.parse().ok()?) {
        (IpAddr::V4(ip), IpAddr::V4(network)) => (ip.to_bits() ^ network.to_bits()).leading_zeros(),
        (IpAddr::V6(ip), IpAddr::V6(network)) => (ip.to_bits() ^ network.to_bits()).leading_zeros(),
        _ => return None,
    };
    Some(common >= prefix.parse().ok()?)
}

/// Chooses an address of this machine: the source address towards the seeds, or else the address of the default route,
/// of any interface, or of loopback. If `like` is given, the address has its family, except for the final fallback to
/// IPv4 loopback.
async fn derive_address(seeds: &[String], like: Option<IpAddr>) -> (IpAddr, AddressBasis) {
    let from_default_route = || {
        ROUTE_PROBE_ADDRESSES
            .into_iter()
            .filter(|&ip| matches_family(ip, like))
            .find_map(source_towards)
    };
    let from_best_interface = || {
        let usable = usable_interfaces()
            .into_iter()
            .filter(|interface| matches_family(interface.ip(), like));
        let is_internal = |name: &str| INTERNAL_BRIDGES.iter().any(|prefix| name.starts_with(prefix));
        let rank = |candidate: &Interface| {
            (
                candidate.is_loopback(),
                !candidate.is_oper_up(),
                is_internal(&candidate.name),
                candidate.ip().is_ipv6(),
            )
        };
        usable.min_by_key(rank).map(|candidate| candidate.ip())
    };

    if let Some(ip) = source_towards_seeds(seeds, like).await {
        return (ip, AddressBasis::RouteToSeed);
    }
    match from_default_route() {
        Some(ip) => (ip, AddressBasis::DefaultRoute),
        None => (
            from_best_interface().unwrap_or(Ipv4Addr::LOCALHOST.into()),
            AddressBasis::Guess,
        ),
    }
}

/// Returns the source address from which this machine reaches the first reachable seed. A loopback address counts only
/// if all seeds are on loopback.
async fn source_towards_seeds(seeds: &[String], like: Option<IpAddr>) -> Option<IpAddr> {
    let look_up = |seed: String| tokio::spawn(async move { resolve(&seed).await.ok() });
    let lookups: Vec<_> = seeds.iter().cloned().map(look_up).collect();

    let mut loopback = None;
    let mut is_one_machine = true;
    for lookup in lookups {
        let mut found: Vec<ResolvedAddress> = lookup.await.ok().flatten().unwrap_or_default();
        is_one_machine &= !found.is_empty() && found.iter().all(|found| found.ip.is_loopback() && !found.is_own_name);
        found.retain(|found| matches_family(found.ip, like));
        for source in found.iter().filter_map(|found| source_towards(found.ip)) {
            if !source.is_loopback() {
                return Some(source);
            }
            loopback.get_or_insert(source);
        }
    }

    loopback.filter(|_| is_one_machine)
}

/// Returns the source address that the kernel would use to reach `target`. Connecting a UDP socket sends nothing.
fn source_towards(target: IpAddr) -> Option<IpAddr> {
    let socket = UdpSocket::bind((unspecified(target), 0)).ok()?;
    socket.connect((target, PORT)).ok()?;
    Some(socket.local_addr().ok()?.ip()).filter(|&ip| is_usable(ip))
}

fn usable_interfaces() -> Vec<Interface> {
    if_addrs::get_if_addrs()
        .into_iter()
        .flatten()
        .filter(|interface| is_usable(interface.ip()))
        .collect()
}

/// Returns false for the unspecified address, and for a link-local IPv6 address. A link-local address needs a scope,
/// which the protocol does not carry.
fn is_usable(ip: IpAddr) -> bool {
    !ip.is_unspecified() && !matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local())
}

/// Returns true if the address belongs to this machine.
fn is_local(ip: IpAddr) -> bool {
    ip.is_loopback()
        || source_towards(ip) == Some(ip)
        || usable_interfaces().iter().any(|interface| interface.ip() == ip)
}

/// Returns true if `ip` has the same address family as `like`, or if `like` is `None`.
fn matches_family(ip: IpAddr, like: Option<IpAddr>) -> bool {
    like.is_none_or(|like| like.is_ipv4() == ip.is_ipv4())
}

fn unspecified(like: IpAddr) -> IpAddr {
    if like.is_ipv4() {
        Ipv4Addr::UNSPECIFIED.into()
    } else {
        Ipv6Addr::UNSPECIFIED.into()
    }
}

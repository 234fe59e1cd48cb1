//! Collects the facts that templates see, with the names and values that Ansible's module `setup` gives them.
//!
//! Only facts that stay the same from one look to the next belong here, or a rendered file would keep changing. A fact
//! that cannot be found as Ansible finds it is left out, so that a template which needs it fails.

use std::fs;
use std::net::Ipv4Addr;

use if_addrs::{IfAddr, Interface};
use rustix::system::uname;
use serde_json::{Value, json};

/// The `ID` in `/etc/os-release` of each known distribution, with Ansible's names for it and for its family.
const DISTRIBUTIONS: [(&str, &str, &str); 9] = [
    ("almalinux", "AlmaLinux", "RedHat"),
    ("amzn", "Amazon", "RedHat"),
    ("centos", "CentOS", "RedHat"),
    ("debian", "Debian", "Debian"),
    ("fedora", "Fedora", "RedHat"),
    ("ol", "OracleLinux", "RedHat"),
    ("rhel", "RedHat", "RedHat"),
    ("rocky", "Rocky", "RedHat"),
    ("ubuntu", "Ubuntu", "Debian"),
];

/// Returns the facts as a JSON object. `release` is the content of `/etc/os-release`.
pub(super) fn read(release: &str) -> Value {
    let file = |path| fs::read_to_string(path).unwrap_or_default();
    let system = uname();
    let (node, machine) = (system.nodename().to_string_lossy(), system.machine().to_string_lossy());
    let fqdn = full_name(&node, &file("/etc/hosts"));
    let interfaces = if_addrs::get_if_addrs().unwrap_or_default();
    let addresses = interfaces
        .iter()
        .map(Interface::ip)
        .filter(|address| address.is_ipv4() && !address.is_loopback());

    let mut facts = json!({
        "system": "Linux",
        "kernel": system.release().to_string_lossy(),
        "machine": machine,
        "architecture": if machine.starts_with('i') && machine.ends_with("86") { "i386" } else { &machine },
        "nodename": node,
        "hostname": node.split('.').next(),
        "fqdn": fqdn,
        "domain": fqdn.as_deref().map(|fqdn| fqdn.split_once('.').map_or("", |(_, domain)| domain)),
        "processor_vcpus": count_processors(&file("/sys/devices/system/cpu/online")),
        "memtotal_mb": memory_mebibytes(&file("/proc/meminfo")),
        "all_ipv4_addresses": Vec::from_iter(addresses),
        "default_ipv4": default_ipv4(&file("/proc/net/route"), &interfaces),
    });
    if let Some(facts) = facts.as_object_mut() {
        let distribution = distribution(release, &file("/etc/debian_version"));
        facts.extend(
            distribution
                .into_iter()
                .map(|(name, value)| (name.to_owned(), value.into())),
        );
        facts.retain(|_, value| !value.is_null());
    }
    facts
}

/// Returns a value in the content of `/etc/os-release`.
pub(super) fn release_field<'a>(release: &'a str, name: &str) -> Option<&'a str> {
    let value = release
        .lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix('='))?;
    Some(value.trim_matches(['"', '\'']))
}

fn distribution(release: &str, debian_version: &str) -> Vec<(&'static str, Option<String>)> {
    let field = |name| release_field(release, name).filter(|value| !value.is_empty());
    let Some((id, name, family)) = DISTRIBUTIONS.iter().find(|(id, ..)| field("ID") == Some(id)) else {
        return Vec::new();
    };

    // Only this file has Debian's point release. Before a release, it has a name in its place.
    let point_release =
        Some(debian_version.trim()).filter(|text| *id == "debian" && text.starts_with(char::is_numeric));
    let version = point_release.or(field("VERSION_ID"));
    let in_parentheses = || field("VERSION")?.split_once('(')?.1.strip_suffix(')');
    let facts = [
        ("distribution", Some(*name)),
        ("os_family", Some(*family)),
        ("distribution_version", version),
        (
            "distribution_major_version",
            version.and_then(|version| version.split('.').next()),
        ),
        (
            "distribution_release",
            field("VERSION_CODENAME").or_else(in_parentheses),
        ),
    ];
    facts.map(|(name, value)| (name, value.map(str::to_owned))).into()
}

/// Returns the full name of a machine, as Python's `getfqdn` finds it in `/etc/hosts`. If the name is not there and has
/// no domain, only DNS could tell.
fn full_name(node: &str, hosts: &str) -> Option<String> {
    let entries = hosts.lines().filter_map(|line| {
        let mut words = line.split('#').next()?.split_whitespace();
        Some((words.next()?, words.collect::<Vec<_>>()))
    });
    let Some((address, _)) = entries.clone().find(|(_, names)| names.contains(&node)) else {
        return node.contains('.').then(|| node.to_owned());
    };

    let (_, names) = entries.clone().find(|(own, _)| *own == address)?;
    names
        .iter()
        .find(|name| name.contains('.'))
        .or(names.first())
        .map(|name| (*name).to_owned())
}

/// Counts the processors in a list such as `0-3,8`. Unlike the fact `processors`, this ignores the agent's own limits.
fn count_processors(list: &str) -> Option<u32> {
    let count = |range: &str| {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        Some(last.parse::<u32>().ok()?.checked_sub(first.parse().ok()?)? + 1)
    };
    list.trim().split(',').map(count).sum()
}

fn memory_mebibytes(meminfo: &str) -> Option<u64> {
    let total = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    Some(total.split_whitespace().next()?.parse::<u64>().ok()? / 1024)
}

/// Returns the interface and the gateway of the best default route in the content of `/proc/net/route`.
fn default_route(routes: &str) -> Option<(&str, Ipv4Addr)> {
    let defaults = routes
        .lines()
        .filter_map(|line| match Vec::from_iter(line.split_whitespace())[..] {
            [interface, "00000000", gateway, _, _, _, metric, "00000000", ..] => {
                let gateway = u32::from_str_radix(gateway, 16).ok()?.to_ne_bytes().into();
                Some((metric.parse::<u32>().ok()?, interface, gateway))
            }
            _ => None,
        });
    defaults
        .min_by_key(|(metric, ..)| *metric)
        .map(|(_, interface, gateway)| (interface, gateway))
}

/// Describes the address from which the machine would reach the internet. It is empty without a default route.
fn default_ipv4(routes: &str, interfaces: &[Interface]) -> Value {
    let Some((name, gateway)) = default_route(routes) else {
        return json!({});
    };
    let mut addresses = interfaces.iter().filter_map(|interface| match &interface.addr {
        IfAddr::V4(address) if interface.name.split(':').next() == Some(name) => Some(address),
        _ => None,
    });

    // Like the kernel, prefer an address in the gateway's network.
    let near = addresses
        .clone()
        .find(|own| own.ip & own.netmask == gateway & own.netmask);
    let Some(address) = near.or_else(|| addresses.next()) else {
        return json!({});
    };
    let mut facts = json!({
        "address": address.ip,
        "interface": name,
        "netmask": address.netmask,
        "network": address.ip & address.netmask,
        "prefix": address.prefixlen.to_string(),
    });
    if !gateway.is_unspecified() {
        facts["gateway"] = json!(gateway);
    }
    facts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn distributions_have_ansibles_names() {
        let values = |release, debian_version| {
            let facts = distribution(release, debian_version)
                .into_iter()
                .filter_map(|(_, value)| value);
            facts.collect::<Vec<_>>().join("|")
        };

        let debian = "VERSION_ID=\"13\"\nVERSION_CODENAME=trixie\nID=debian\n";
        assert_eq!(values(debian, "13.2\n"), "Debian|Debian|13.2|13|trixie");
        let ubuntu = "ID=ubuntu\nID_LIKE=debian\nVERSION_ID=\"24.04\"\nVERSION_CODENAME=noble\n";
        assert_eq!(values(ubuntu, "trixie/sid\n"), "Ubuntu|Debian|24.04|24|noble");
        let rocky = "VERSION=\"9.4 (Blue Onyx)\"\nID=\"rocky\"\nVERSION_ID=\"9.4\"\n";
        assert_eq!(values(rocky, ""), "Rocky|RedHat|9.4|9|Blue Onyx");
        assert_eq!(values("ID=plan9\n", ""), "");
    }

    #[test]
    fn the_full_name_comes_from_the_hosts_file_or_is_unknown() {
        let hosts = "127.0.0.1 localhost c\n127.0.1.1 a a.example.org # b\n";
        let names = ["a", "b", "b.example.org", "c"].map(|node| full_name(node, hosts).unwrap_or_default());
        assert_eq!(names, ["a.example.org", "", "b.example.org", "localhost"]);
    }

    #[test]
    fn the_default_route_with_the_lowest_metric_counts() {
        let gateway = u32::from_ne_bytes([10, 0, 0, 1]);
        let routes = format!(
            "eth1 0000000A 00000000 0001 0 0 0 00FFFFFF 0\nwlan0 00000000 0101A8C0 0003 0 0 600 00000000 0\n\
             eth0 00000000 {gateway:08X} 0003 0 0 100 00000000 0\n"
        );
        assert_eq!(default_route(&routes), Some(("eth0", Ipv4Addr::new(10, 0, 0, 1))));
    }

    #[test]
    fn processors_are_counted_in_ranges() {
        assert_eq!(
            ["0\n", "0-3,8,10-11\n", ""].map(count_processors),
            [Some(1), Some(7), None]
        );
    }
}

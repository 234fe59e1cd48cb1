//! Expands the patterns with which an Ansible inventory names several hosts, such as `web[01:10]`, `db-[a:f]` and
//! `h[0:8:2].example.org:2222`.
//!
//! The ranges of Hearsay's own `--on` have a different syntax: they use lists and `-`, and have no step.

use std::net::Ipv6Addr;

use anyhow::{Result, anyhow, bail};

use super::HOSTS_MAX;

/// The letters in the order in which a range takes them.
const LETTERS: &str = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";

/// Returns the host names that a pattern stands for, and its port.
pub(super) fn expand(pattern: &str) -> Result<(Vec<String>, Option<u16>)> {
    if pattern.is_empty() || pattern.ends_with(':') {
        bail!("`{pattern}` is no host: write a name, and after a `:` its port");
    }

    let invalid = || anyhow!("`{pattern}` has an invalid range: write web[1:9], web[01:20], web[0:8:2] or db-[a:f]");
    let mut names = vec![String::new()];
    let mut rest = without_port(pattern);
    let port = pattern
        .rsplit(':')
        .next()
        .filter(|_| rest != pattern)
        .and_then(|port| port.parse().ok());
    while let Some((before, after)) = rest.split_once('[') {
        let (range, after) = after.split_once(']').ok_or_else(invalid)?;
        let values = range_values(range)
            .filter(|values| !values.is_empty())
            .ok_or_else(invalid)?;
        if names.len().saturating_mul(values.len()) > HOSTS_MAX {
            bail!("`{pattern}` stands for more than {HOSTS_MAX} hosts: narrow its range");
        }
        names = names
            .iter()
            .flat_map(|name| values.iter().map(move |value| [name, before, value].concat()))
            .collect();
        rest = after;
    }

    Ok((names.into_iter().map(|name| name + rest).collect(), port))
}

/// Removes a trailing `:PORT` from a pattern, and the brackets of `[ADDRESS]:PORT`.
fn without_port(pattern: &str) -> &str {
    let has_port = |(_, port): &(&str, &str)| port.bytes().all(|byte| byte.is_ascii_digit());
    let Some((host, _)) = pattern.rsplit_once(':').filter(has_port) else {
        return pattern;
    };

    let is_address = |inside: &&str| !inside.contains(':') || inside.parse::<Ipv6Addr>().is_ok();
    if let Some(inside) = host
        .strip_prefix('[')
        .and_then(|host| host.strip_suffix(']'))
        .filter(is_address)
    {
        return inside;
    }

    // With another colon outside the ranges, the pattern is an IPv6 address, and its last part is not a port.
    let is_ipv6 = host
        .split(']')
        .any(|part| part.split('[').next().is_some_and(|outside| outside.contains(':')));
    if is_ipv6 { pattern } else { host }
}

/// Returns the values of `FIRST:LAST` or `FIRST:LAST:STEP`, or `None` if the range is invalid. It stops after
/// `HOSTS_MAX + 1` values, which is enough for the caller to refuse the range.
fn range_values(range: &str) -> Option<Vec<String>> {
    let (first, last, step) = match range.split(':').collect::<Vec<_>>()[..] {
        [first, last] => (first, last, 1),
        [first, last, step] => (first, last, step.parse().ok().filter(|&step| step > 0)?),
        _ => return None,
    };

    let letter_index = |text: &str| LETTERS.find(text).filter(|_| text.len() == 1);
    if let Some((first, last)) = letter_index(first).zip(letter_index(last)) {
        let indices = (first..=last).step_by(step);
        return Some(indices.map(|index| LETTERS[index..=index].to_owned()).collect());
    }

    // A leading zero asks for padding, and both ends must then have the same number of digits.
    let width = if first.len() > 1 && first.starts_with('0') {
        first.len()
    } else {
        0
    };
    let first: u64 = if first.is_empty() { 0 } else { first.parse().ok()? };
    let last: u64 = last.parse().ok().filter(|_| width == 0 || last.len() == width)?;
    let numbers = (first..=last).step_by(step).take(HOSTS_MAX + 1);
    Some(numbers.map(|number| format!("{number:0width$}")).collect())
}

//! Parses a choice of hosts, such as `role=web,&env=test,!h3`, and finds the hosts that it selects. Users write it as
//! `--on`, or as the field `on` of a request.
//!
//! Terms are joined by commas: `all`, a name with `*` or ranges, or `label=value`. The plain terms form a union, each
//! `&` term restricts it, and each `!` term excludes hosts, in whatever order they stand. `|` joins alternatives within
//! one term: `&env=test|env=dev`.

use std::collections::BTreeSet;
use std::fmt;

use anyhow::{Result, anyhow, bail};
use serde::{Deserialize, Deserializer, Serialize, de};

use super::host::Host;
use super::{ranges, text};

/// A choice of hosts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(into = "String")]
pub struct Select {
    terms: Vec<Term>,
    /// If set, only hosts of these clusters can be chosen. This restriction is not part of the choice's text.
    clusters: Option<BTreeSet<String>>,
}

/// One of the comma-separated terms of a choice.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Term {
    operator: SetOperator,
    /// The alternatives that `|` joins. A host matches the term if it matches any of them.
    parts: Vec<Alternative>,
}

/// The way in which a term affects the chosen hosts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum SetOperator {
    /// A term without a prefix adds its hosts.
    Union,
    /// A term with the prefix `&` keeps only its hosts.
    Restrict,
    /// A term with the prefix `!` removes its hosts.
    Exclude,
}

/// One alternative within a term.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Alternative {
    All,
    /// A name, which may have ranges, and in which `*` stands for any characters.
    Name(String),
    /// The name and the value of a label.
    Label(String, String),
}

impl Select {
    /// The maximum length of a choice's text, in bytes.
    pub(crate) const BYTES_MAX: usize = 64 * 1024;

    /// Returns the choice of exactly these enrolled hosts, however many they are.
    #[must_use]
    pub fn of_names<'a>(names: impl Iterator<Item = &'a String>) -> Self {
        let term = |name: &String| Term {
            operator: SetOperator::Union,
            parts: vec![Alternative::Name(name.clone())],
        };
        Self { terms: names.map(term).collect(), clusters: None }
    }

    /// Returns 0 for `all`, 2 for a choice that only lists names without `*`, and 1 for any other.
    #[must_use]
    pub fn narrowness(&self) -> u8 {
        let has_only = |test: fn(&Alternative) -> bool| {
            let is_plain = |term: &Term| term.operator == SetOperator::Union && term.parts.iter().all(test);
            self.terms.iter().all(is_plain)
        };

        if has_only(|part| *part == Alternative::All) {
            0
        } else {
            1 + u8::from(has_only(
                |part| matches!(part, Alternative::Name(name) if !name.contains('*')),
            ))
        }
    }

    /// Restricts the choice to `clusters`. Hosts of other clusters are treated as if they did not exist.
    pub fn narrow(&mut self, clusters: BTreeSet<String>) {
        self.clusters = Some(clusters);
    }

    /// Returns the names of the chosen hosts, in the order of `hosts`.
    ///
    /// # Errors
    /// No host is left, or a term matches no host. That applies to exclusions too, because a mistyped exclusion would
    /// widen the choice.
    pub fn choose<'a>(&self, hosts: impl Iterator<Item = &'a Host> + Clone) -> Result<Vec<String>> {
        let chosen = self.evaluate(hosts, Term::matching_hosts)?;
        if chosen.is_empty() {
            let shown = text::clean(&self.to_string(), 200);
            bail!("`{shown}` leaves no host: `hearsay host ls` lists the hosts with their labels");
        }
        Ok(chosen)
    }

    /// Like [`choose`](Self::choose), but for a choice that has passed that before. Its hosts may be gone since.
    pub fn choose_remaining<'a>(&self, hosts: impl Iterator<Item = &'a Host> + Clone) -> Vec<String> {
        let remaining = |term: &Term, hosts: &[&'a Host], _: &BTreeSet<&'a str>| {
            Ok(term.parts.iter().flat_map(|part| part.remaining_hosts(hosts)).collect())
        };
        self.evaluate(hosts, remaining).unwrap_or_default()
    }

    /// Combines the hosts that `matching` finds for each term.
    fn evaluate<'a>(
        &self,
        hosts: impl Iterator<Item = &'a Host> + Clone,
        matching: impl Fn(&Term, &[&'a Host], &BTreeSet<&'a str>) -> Result<BTreeSet<&'a str>>,
    ) -> Result<Vec<String>> {
        let is_in_scope = |host: &&Host| {
            self.clusters
                .as_ref()
                .is_none_or(|clusters| clusters.contains(&host.cluster))
        };
        let hosts: Vec<&Host> = hosts.filter(is_in_scope).collect();
        let all_names: BTreeSet<&str> = hosts.iter().map(|host| host.name.as_str()).collect();

        let terms_with = |operator| self.terms.iter().filter(move |term| term.operator == operator);
        // A choice that only restricts or excludes starts from all hosts.
        let mut chosen = if terms_with(SetOperator::Union).next().is_none() {
            all_names.clone()
        } else {
            BTreeSet::new()
        };
        for term in terms_with(SetOperator::Union) {
            chosen.extend(matching(term, &hosts, &all_names)?);
        }
        for term in terms_with(SetOperator::Restrict) {
            chosen = &chosen & &matching(term, &hosts, &all_names)?;
        }
        for term in terms_with(SetOperator::Exclude) {
            for name in matching(term, &hosts, &all_names)? {
                chosen.remove(name);
            }
        }

        Ok(hosts
            .iter()
            .filter(|host| chosen.contains(host.name.as_str()))
            .map(|host| host.name.clone())
            .collect())
    }
}

impl Alternative {
    /// Returns the hosts that match, even if a name in a range has none.
    fn remaining_hosts<'a>(&self, hosts: &[&'a Host]) -> BTreeSet<&'a str> {
        let all_names = hosts.iter().map(|host| host.name.as_str()).collect();
        let parts = match self {
            Self::Name(pattern) => ranges::expand(pattern)
                .unwrap_or_default()
                .into_iter()
                .map(Self::Name)
                .collect(),
            other => vec![other.clone()],
        };
        parts
            .iter()
            .flat_map(|part| part.matching_hosts(hosts, &all_names).unwrap_or_default())
            .collect()
    }

    fn parse(text: &str) -> Result<Self> {
        match (text, text.split_once('=')) {
            ("", _) => {
                let forms = "`all`, names such as `web-*`, or `label=value`";
                Err(anyhow!("`on` has an empty part: write {forms}, joined by commas"))
            }
            ("all", _) => Ok(Self::All),
            _ if text.starts_with('@') => Err(anyhow!("only the command line reads `{text}`: list the hosts")),
            (_, Some((name, value))) => Ok(Self::Label(name.to_owned(), value.to_owned())),
            (_, None) => Ok(Self::Name(text.to_owned())),
        }
    }

    /// Returns the names of the matching hosts, and fails if there are none. `all_names` are the names of `hosts`.
    fn matching_hosts<'a>(&self, hosts: &[&'a Host], all_names: &BTreeSet<&'a str>) -> Result<BTreeSet<&'a str>> {
        let no_match_error = |what: &dyn fmt::Display| {
            anyhow!("no host fits `{what}`: `hearsay host ls` lists the hosts with their labels")
        };

        let mut found = BTreeSet::new();
        match self {
            Self::All if all_names.is_empty() => {
                bail!("there is no host yet: `hearsay host add` tells how to add one");
            }
            Self::All => found.clone_from(all_names),

            Self::Label(name, value) => {
                // `cluster=NAME` selects by cluster, unless some host has a real label of that name.
                let is_cluster = name == "cluster" && hosts.iter().all(|host| !host.labels.contains_key(name));
                let label_value = |host: &'a Host| {
                    if is_cluster {
                        Some(&host.cluster)
                    } else {
                        host.labels.get(name)
                    }
                };
                found.extend(
                    hosts
                        .iter()
                        .filter(|host| label_value(host) == Some(value))
                        .map(|host| host.name.as_str()),
                );
            }

            Self::Name(pattern) => {
                for name in ranges::expand(pattern)? {
                    if name.contains('*') {
                        let mut fitting = all_names.iter().copied().filter(|host| fits(&name, host)).peekable();
                        if fitting.peek().is_none() {
                            return Err(no_match_error(&name));
                        }
                        found.extend(fitting);
                    } else {
                        found.insert(
                            all_names
                                .get(name.as_str())
                                .ok_or_else(|| unknown_host_error(&name, hosts))?,
                        );
                    }
                }
            }
        }

        if found.is_empty() {
            Err(no_match_error(self))
        } else {
            Ok(found)
        }
    }
}

/// Returns the error for an unknown host name, with a hint if the name is a group, or a list with the wrong separator.
fn unknown_host_error(name: &str, hosts: &[&Host]) -> anyhow::Error {
    if let Some(value) = hosts.iter().find_map(|host| host.labels.get(name)) {
        return anyhow!("there is no host {name}: for the hosts with that label, write {name}={value}");
    }
    if name.contains([':', ';', ' ']) {
        return anyhow!("there is no host {name}: separate hosts by commas");
    }
    anyhow!("there is no host {name}: `hearsay host ls` lists the hosts, `hearsay host add` adds one")
}

/// Returns whether `name` matches a pattern, in which `*` stands for any characters.
#[must_use]
pub fn fits(pattern: &str, name: &str) -> bool {
    let Some((first, rest)) = pattern.split_once('*') else {
        return pattern == name;
    };
    let Some(mut name) = name.strip_prefix(first) else {
        return false;
    };
    let Some((middle, last)) = rest.rsplit_once('*') else {
        return name.ends_with(rest);
    };

    for piece in middle.split('*') {
        let Some(at) = name.find(piece) else { return false };
        name = &name[at + piece.len()..];
    }
    name.ends_with(last)
}

impl TryFrom<String> for Select {
    type Error = anyhow::Error;

    fn try_from(text: String) -> Result<Self> {
        text::check("`on`", &text, Self::BYTES_MAX)?;

        // A comma inside the brackets of a range, as in `h[1,3]`, does not separate terms.
        let mut is_in_range = false;
        let is_separator = |character| {
            is_in_range = character == '[' || (is_in_range && character != ']');
            character == ',' && !is_in_range
        };

        let mut terms = Vec::new();
        let mut name_count = 0;
        for term in text.split(is_separator) {
            let term = Term::parse(term)?;
            for part in &term.parts {
                let Alternative::Name(pattern) = part else { continue };
                name_count += ranges::expand(pattern)?.len();
                if name_count > ranges::NAMES_MAX {
                    bail!("`on` has more than {} names: use `*` or labels", ranges::NAMES_MAX);
                }
            }
            terms.push(term);
        }

        Ok(Self { terms, clusters: None })
    }
}

impl Term {
    fn parse(text: &str) -> Result<Self> {
        let text = text.trim();
        let (operator, text) = match (text.strip_prefix('&'), text.strip_prefix('!')) {
            (Some(rest), _) => (SetOperator::Restrict, rest.trim_start()),
            (_, Some(rest)) => (SetOperator::Exclude, rest.trim_start()),
            _ => (SetOperator::Union, text),
        };

        let parts = text.split('|').map(|part| Alternative::parse(part.trim()));
        Ok(Self { operator, parts: parts.collect::<Result<_, _>>()? })
    }

    fn matching_hosts<'a>(&self, hosts: &[&'a Host], all_names: &BTreeSet<&'a str>) -> Result<BTreeSet<&'a str>> {
        let mut found = BTreeSet::new();
        for part in &self.parts {
            found.extend(part.matching_hosts(hosts, all_names)?);
        }
        Ok(found)
    }
}

impl<'de> Deserialize<'de> for Select {
    /// Reads a string, or a list of strings as if they were joined by commas.
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Visitor;

        impl<'de> de::Visitor<'de> for Visitor {
            type Value = Select;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("hosts, such as \"h1,h2\" or [\"h1\", \"h2\"]")
            }

            fn visit_str<E: de::Error>(self, text: &str) -> Result<Select, E> {
                Select::try_from(text.to_owned()).map_err(E::custom)
            }

            fn visit_seq<A: de::SeqAccess<'de>>(self, terms: A) -> Result<Select, A::Error> {
                let terms = Vec::<String>::deserialize(de::value::SeqAccessDeserializer::new(terms))?;
                self.visit_str(&terms.join(","))
            }
        }

        // Binary formats cannot distinguish a string from a list, so they are always read as a string.
        if deserializer.is_human_readable() {
            deserializer.deserialize_any(Visitor)
        } else {
            deserializer.deserialize_str(Visitor)
        }
    }
}

impl From<Select> for String {
    fn from(select: Select) -> Self {
        select.to_string()
    }
}

impl fmt::Display for Select {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (i, Term { operator, parts }) in self.terms.iter().enumerate() {
            let operator = match operator {
                SetOperator::Union => "",
                SetOperator::Restrict => "&",
                SetOperator::Exclude => "!",
            };
            let parts: Vec<String> = parts.iter().map(Alternative::to_string).collect();
            write!(f, "{}{operator}{}", if i == 0 { "" } else { "," }, parts.join("|"))?;
        }
        Ok(())
    }
}

impl fmt::Display for Alternative {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::All => f.write_str("all"),
            Self::Name(name) => f.write_str(name),
            Self::Label(name, value) => write!(f, "{name}={value}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::time::Time;

    fn host(name: &str, cluster: &str, labels: &[(&str, &str)]) -> Host {
        Host {
            name: name.to_owned(),
            cluster: cluster.to_owned(),
            machine: name.to_owned(),
            key_hash: String::new(),
            labels: labels
                .iter()
                .map(|&(name, value)| (name.to_owned(), value.to_owned()))
                .collect(),
            facts: String::new(),
            next_order: 1,
            seen_order: 0,
            gossip_address: String::new(),
            enrolled_at: Time(0),
            seen_at: Time(0),
            clone: None,
        }
    }

    fn hosts() -> Vec<Host> {
        vec![
            host("h1", "eu", &[("role", "web"), ("env", "test")]),
            host("h2", "eu", &[("role", "web"), ("env", "prod")]),
            host("h3", "us", &[("role", "web"), ("env", "test")]),
            host("h4", "us", &[("role", "db"), ("env", "test")]),
        ]
    }

    /// Returns the chosen names, separated by spaces. Also asserts that the choice survives being printed and parsed
    /// again.
    fn choose(text: &str, hosts: &[Host]) -> Result<String> {
        let select = Select::try_from(text.to_owned())?;
        assert_eq!(Select::try_from(select.to_string()).as_ref().unwrap(), &select);
        select.choose(hosts.iter()).map(|names| names.join(" "))
    }

    #[test]
    fn unions_come_before_restrictions_and_exclusions() {
        for (text, expected) in [
            ("role=web,env=test", "h1 h2 h3 h4"),
            ("role=web,&env=test,!h3", "h1"),
            (" ! h3 , & env=test , role=web", "h1"),
            ("!h3,h3,h4", "h4"),
            ("!h[2-3]", "h1 h4"),
            ("&role=web,&env=test", "h1 h3"),
            ("h[1,3-4],!role=db", "h1 h3"),
            ("h[1:2]", "h1 h2"),
            ("*[1-2]", "h1 h2"),
            ("cluster=us", "h3 h4"),
            ("role=web,&env=prod|h[3,4]", "h2 h3"),
        ] {
            assert_eq!(choose(text, &hosts()).unwrap(), expected, "{text}");
        }
    }

    #[test]
    fn a_label_named_cluster_keeps_its_meaning() {
        let mut hosts = hosts();
        hosts[0].labels.insert("cluster".to_owned(), "us".to_owned());
        assert_eq!(choose("cluster=us", &hosts).unwrap(), "h1");
    }

    #[test]
    fn a_term_that_fits_nothing_is_refused() {
        for (text, expected) in [
            ("all,!h33", "there is no host h33"),
            ("all,!env=prdo", "no host fits `env=prdo`"),
            ("h[3-5]", "there is no host h5"),
            ("role=db,&env=prod", "leaves no host"),
            ("!all", "leaves no host"),
            ("h1:h2", "separate hosts by commas"),
            ("h1,!", "empty part"),
            ("@hosts.txt", "only the command line"),
            ("a[1-60000],b[1-60000]", "more than 100000 names"),
        ] {
            let error = choose(text, &hosts()).unwrap_err();
            assert!(format!("{error:#}").contains(expected), "{text}: {error}");
        }
    }

    #[test]
    fn a_star_stands_for_any_characters() {
        for (pattern, name, expected) in [
            ("h1", "h1", true),
            ("h1", "h10", false),
            ("h*", "h1", true),
            ("*", "h1", true),
            ("*-front", "web-front", true),
            ("w*-*t", "web-front", true),
            ("a*a", "a", false),
            ("a*b*b", "ab", false),
            ("a**c", "abc", true),
            ("*b*", "abc", true),
            ("*x*", "abc", false),
        ] {
            assert_eq!(fits(pattern, name), expected, "{pattern} {name}");
        }
    }
}

//! Tests the reading of Ansible inventories in INI and YAML format, including invalid and damaged files.

use anyhow::{Result, anyhow};
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};

use super::*;

/// An Ansible inventory with comments, ranges, ports, child groups and variables.
const INI: &str = "\
lone:2222
[prod:children]
web  # before its section
db
[web]
;h2
w[08:10:2].eu ansible_host='10.0.0.1' note=\"a # b\"# it's a comment
[db] # two of them
d-[a:b]:22
[fe80::1]:22
[prod:vars]
a = b
[empty]
";

/// The same inventory as `INI`, written in YAML with an anchor, a merge key and a tag.
const YAML: &str = "\
all:
  hosts: lone:2222
  children:
    prod:
      vars: {password: !vault x}
      children: {web: , db: }
web:
  hosts:
    w[08:10:2].eu: &w
      ansible_host: 10.0.0.1
db:
  hosts:
    <<: {'d-[a:b]:22': ~}
    '[fe80::1]:22':
empty:
";

/// Parses and resolves an inventory in either format. An error from parsing begins with its line number.
fn read(text: &str) -> Result<ResolvedInventory> {
    let mut inventory = Inventory::default();
    let is_named_yaml = false;
    inventory
        .read(text, is_named_yaml)
        .map_err(|(line, detail)| anyhow!("{line}: {detail}"))?;
    inventory.resolve()
}

#[test]
fn both_formats_give_the_same_groups() {
    let resolved = read(INI).unwrap();

    let line =
        |(name, host): (&String, &InventoryHost)| format!("{name}={}", Vec::from_iter(host.groups.clone()).join("+"));
    assert_eq!(
        resolved.hosts.iter().map(line).collect::<Vec<_>>().join(" "),
        "d-a=db+prod d-b=db+prod fe80::1=db+prod lone= w08.eu=prod+web w10.eu=prod+web"
    );
    assert_eq!(resolved.hosts["w08.eu"].address.as_deref(), Some("10.0.0.1"));
    assert_eq!(Vec::from_iter(&resolved.groups), ["db", "empty", "prod", "web"]);

    let yaml = read(YAML).unwrap();
    assert_eq!((&yaml.hosts, &yaml.groups), (&resolved.hosts, &resolved.groups));

    // A lookalike is an empty group whose name differs from that of a group with hosts only in case or punctuation.
    let mistyped = read(&YAML.replace("{web:", "{Web:")).unwrap();
    assert_eq!(
        Vec::from_iter(mistyped.lookalikes()),
        [(&"Web".to_owned(), &"web".to_owned())]
    );
}

#[test]
fn mistakes_have_a_line_and_a_remedy_and_no_value() {
    for (text, expected) in [
        ("", "has no host"),
        (
            "[a]\nh1 password=my secret",
            "2: only NAME=VALUE may follow the host `h1`",
        ),
        ("h1 a='secret", "1: a quote is not closed"),
        ("[a] ; b", "begins with `#`"),
        ("[a b]", "without spaces"),
        ("[a:Children]", "in lower case"),
        ("h1\n[a:children]\nb", "3: there is no group `b`"),
        ("h1\n[a:vars]\nb=1", "2: there is no group `a`"),
        (
            "h1\n[a:children]\nb\n[b:children]\nc\n[c:children]\nb",
            "cycle: `b` is a child of `c`",
        ),
        ("h1\n[a:children]\nall", "cannot be a child"),
        ("h[1-3]", "invalid range"),
        ("h[3:1]", "invalid range"),
        ("h[01:100]", "invalid range"),
        ("h[1:18446744073709551615]", "more than 100000 hosts"),
        ("a[1:60000]\nb[1:60000]", "2: the inventory has more than 100000 hosts"),
        ("#!/bin/sh", "is a program"),
        ("plugin: aws_ec2", "configures a plugin"),
        ("a:\n  hosts:\n    - h1", "2: `hosts` is a list"),
        ("a:\n  hosts:\n    h1: secret", "3: only variables"),
        ("a: &a\n  children: *a", "own anchor"),
        ("a:\n---\nb:", "3: this is a second"),
        ("a: {", "invalid YAML"),
        (&format!("a:\n{}", "- ".repeat(5000)), "levels deep"),
    ] {
        let error = read(text).unwrap_err();
        let error = format!("{error:#}");
        assert!(
            error.contains(expected) && !error.contains("secret"),
            "{text:.100}: {error}"
        );
    }
}

#[test]
fn aliases_cannot_multiply_without_limit() {
    // Each group refers three times to the previous one, so the last group expands to 3^39 entries.
    let level = |n: usize| format!("g{n}: &g{n} {{children: {{a: *g{0}, b: *g{0}, c: *g{0}}}}}\n", n - 1);
    let text = format!("g0: &g0 {{}}\n{}", (1..40).map(level).collect::<String>());

    // Starting close to the limit on work keeps the test fast.
    let mut inventory = Inventory {
        work: Work(WORK_MAX - 10_000),
        ..Inventory::default()
    };
    let is_named_yaml = true;
    let (_, message) = inventory.read(&text, is_named_yaml).unwrap_err();
    assert!(message.contains("more than 2000000"));
}

#[test]
fn a_damaged_inventory_is_refused_or_consistent() {
    let mut random = SmallRng::seed_from_u64(1);
    let alphabet = Vec::from_iter("[]:#;'\"\\ \n-&*{}0aä".chars());
    let mut accepted = 0;

    for round in 0..4000 {
        let mut text: Vec<char> = [INI, YAML][round % 2].chars().collect();
        for _ in 0..random.random_range(1..4) {
            let at = random.random_range(0..text.len());
            text[at] = alphabet[random.random_range(0..alphabet.len())];
        }

        let text = String::from_iter(text);
        if let Ok(ResolvedInventory { hosts, groups, .. }) = read(&text) {
            assert!(hosts.values().all(|host| host.groups.is_subset(&groups)), "{text}");
            accepted += 1;
        }
    }

    // Between 10% and 90% must be accepted, so that the test covers both outcomes.
    assert!((400..3600).contains(&accepted), "{accepted}");
}

#[test]
fn values_have_the_types_that_ansible_gives_them() {
    let json = |value: Result<Variable, &str>| {
        value.map_or("refused".to_owned(), |value| serde_json::to_string(&value).unwrap())
    };

    // Each row has a text, and its value in YAML and in INI.
    for (text, yaml, ini) in [
        ("no", "false", r#""no""#),
        ("True", "true", "true"),
        ("None", r#""None""#, "null"),
        ("-1_000", "-1000", "-1000"),
        ("0644", "420", r#""0644""#),
        ("0o644", r#""0o644""#, "420"),
        ("089", r#""089""#, r#""089""#),
        ("1:30", "90", r#""1:30""#),
        ("80:80", r#""80:80""#, r#""80:80""#),
        ("1.10", "1.1", "1.1"),
        ("1e3", r#""1e3""#, "1000.0"),
        ("10.0.0.1", r#""10.0.0.1""#, r#""10.0.0.1""#),
        ("1,2", r#""1,2""#, "[1,2]"),
        ("99999999999999999999", "refused", "refused"),
        ("2024-01-01 10:00:00", "refused", r#""2024-01-01 10:00:00""#),
    ] {
        assert_eq!(
            [json(scalars::of_yaml(text)), json(literals::parse(text))],
            [yaml, ini],
            "{text}"
        );
    }

    let nested = literals::parse(r#"{'z': [1, (2,)], "a": 'b\n' "c"}  # comment"#);
    assert_eq!(json(nested), r#"{"z":[1,[2]],"a":"b\nc"}"#);
}

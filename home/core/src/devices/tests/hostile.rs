//! Tests the limits on what devices may send, with input that is designed to make the home hang or use too much memory.

use serde_json::{Map, Value as Json, json};

use super::{TestHome, discovery_topic};
use crate::devices::limits;

/// Returns a home with one sensor that uses this value template, and that has received a message of 100 kB.
fn run_template(template: &str) -> TestHome {
    let mut home = TestHome::with_entity("sensor", json!({"stat_t": "s", "val_tpl": template}));
    home.send("s", json!({"text": "é".repeat(50_000), "list": [1]}));
    home
}

/// Describes a device with `count` components in one message. `component` returns the description for each index.
fn add_components(home: &mut TestHome, device: &str, count: usize, component: impl Fn(usize) -> Json) {
    let components: Map<_, _> = (0..count).map(|n| (n.to_string(), component(n))).collect();
    home.send(
        &format!("homeassistant/device/{device}/config"),
        json!({"stat_t": "s", "cmps": components}),
    );
}

#[test]
fn costly_templates_are_stopped_for_good() {
    // Repeats `step` 50 times. Most steps double the size of `a`.
    let doubled = |step: &str| format!("{{% set a = 'ab' %}}{}{{{{ a == a }}}}", step.repeat(50));
    let expressions = [
        "'x' * 10**9",
        "range(99999) | list",
        "'%999999999d' | format(1)",
        "'%.999999999f' % 1.0",
        "'{:{<999999999}'.format(1)",
        "value | replace('', value)",
        "value | list | join(value)",
        "value | trim(value)",
        "[[1]] | tojson(9999999999)",
        "value | regex_replace('', value)",
        "range(1500) | map('default', value) | map('replace', '', value) | list",
    ];
    let templates = expressions
        .map(|expression| format!("{{{{ {expression} }}}}"))
        .into_iter()
        .chain([
            doubled("{% set a = a ~ a %}"),
            doubled("{% set a = [a, a] %}"),
            doubled("{% set a = {1: a, 2: a} %}"),
            doubled("{% set a = [a] %}"),
            doubled("{% set a = a + a %}") + "{{ now() }}",
            doubled("{% set a = zip(a, a) %}"),
            "{% set n = namespace() %}{% for i in range(99) %}{% set n.a = [n, n] %}{% endfor %}".to_owned(),
            "{% for i in range(999) %}{% for j in range(999) %}{% endfor %}{% endfor %}".to_owned(),
            "{% for i in range(999) %}{{ value_json.text[49999] }}{% endfor %}".to_owned(),
        ]);

    for template in templates {
        let mut home = run_template(&template);
        home.send("s", "again");
        assert!(
            home.skip_reason(&discovery_topic("sensor")).contains("fuel"),
            "{template}"
        );
        assert_eq!(
            (
                home.times_exceeded("template_fuel"),
                home.point("sensor.x").fresh_values.len()
            ),
            (1, 0),
            "{template}"
        );
    }
}

#[test]
fn a_stopped_template_still_runs_for_other_points() {
    let mut home = run_template("{{ value | list | last }}");
    home.send(
        "homeassistant/sensor/y/config",
        json!({"stat_t": "t", "val_tpl": "{{ value | list | last }}"}),
    );
    assert_eq!(home.value_after("t", "ab", "sensor.y"), "b");
    assert_eq!(home.devices.skipped().len(), 1);
}

#[test]
fn unbounded_constructs_are_refused_or_fail() {
    let refused = [
        "{{ [1] * 10**8 }}".to_owned(),
        "{{ value | indent(10**9) }}".to_owned(),
        "{{ [1] | batch(10**9, 1) }}".to_owned(),
        "{% set a %}x{% endset %}".to_owned(),
        "{% for a in [1] recursive %}{{ loop([1]) }}{% endfor %}".to_owned(),
        format!("{{{{ {}1{} }}}}", "(".repeat(200), ")".repeat(200)),
        format!("{{{{ 1{} }}}}", "+1".repeat(2000)),
        "{% if 1 %}".repeat(100) + &"{% endif %}".repeat(100),
        "x".repeat(limits::TEMPLATE_BYTES_MAX + 1),
    ];

    for template in refused {
        let home = run_template(&template);
        assert!(
            home.points.is_empty() && !home.skip_reason(&discovery_topic("sensor")).is_empty(),
            "{template}"
        );
    }

    for failing in [
        "0 in value_json.list * 10**8",
        "range(10**9)",
        "9**9**9",
        "1e300 | timestamp_local",
        "now() + timedelta(days=9e6)",
        "timedelta(9e6) + timedelta(9e6)",
        "now().strftime(value)",
        "now().strftime('%')",
        "now().replace(microsecond=2**31 - 1)",
        "strptime(value, '%Y')",
        "[[1]] | map('slice', 10**9) | list",
        "'a' | regex_search('(a{999}){999}')",
        r"'a' | regex_search('(?iu)' ~ '[\s\S]' * 40)",
    ] {
        assert_eq!(
            run_template(&format!("{{{{ {failing} }}}}"))
                .point("sensor.x")
                .fresh_values,
            [],
            "{failing}"
        );
    }
}

#[test]
fn the_longest_chains_fit_the_stack() {
    let chains = [
        ("", "|d"),
        ("", "[0]"),
        ("", ".0"),
        ("", " is odd"),
        ("", "*1"),
        ("not ", ""),
        ("-", ""),
        ("'%s' % ", ""),
    ];
    let expressions = chains.map(|(before, after)| format!("{{{{ {}'1'{} }}}}", before.repeat(256), after.repeat(256)));
    let branches = format!("{{% if 0 %}}{}{{% endif %}}", "{% elif 0 %}".repeat(255));
    let inner = format!("{}'1'{}{}", "(".repeat(12), "|d".repeat(230), ")".repeat(12));
    let nested = format!(
        "{}{{{{ {inner} }}}}{}",
        "{% if 1 %}".repeat(12),
        "{% endif %}".repeat(12)
    );

    for template in expressions.into_iter().chain([branches, nested]) {
        let home = run_template(&template);
        assert!(
            home.points.len() == 1 || home.skip_reason(&discovery_topic("sensor")).contains("too deeply"),
            "{template}"
        );
    }
}

#[test]
fn odd_bytes_do_no_harm() {
    let fresh = true;
    let mut home = TestHome::default();
    home.receive(
        &discovery_topic("sensor"),
        b"\xef\xbb\xbf{\"stat_t\":\"s\",\"name\":\"a\xff\",\"val_tpl\":\"{{value_json}}\"}",
        fresh,
    );
    assert_eq!(home.point("sensor.x").description.name, "a\u{fffd}");

    home.receive("s", b"\xef\xbb\xbf\"b\xc3\"", fresh);
    assert_eq!(home.value_after("s", "[".repeat(100_000), "sensor.x"), "b\u{fffd}");
    // Text is cut to 255 bytes, which hold 85 characters of 3 bytes.
    assert_eq!(
        home.value_after("s", format!("\"{}\"", "€".repeat(100)), "sensor.x"),
        "€".repeat(85)
    );
}

#[test]
fn points_beyond_the_limit_are_skipped_until_there_is_room() {
    let mut home = TestHome::default();
    for device in ["a", "b", "c"] {
        add_components(&mut home, device, 4000, |_| json!({"p": "sensor", "name": "N"}));
    }
    assert_eq!(
        (home.points.len(), home.times_exceeded("points")),
        (limits::POINTS_MAX, 1)
    );
    assert!(
        home.skip_reason("homeassistant/device/c/config")
            .contains("10,000 points")
    );

    home.send("s", "x".repeat(4 << 20));
    assert_eq!(home.times_exceeded("state_size"), 1);
    assert_eq!(home.send("s", "1").len(), limits::POINTS_MAX);

    home.send("homeassistant/device/a/config", "");
    add_components(&mut home, "c", 4000, |_| json!({"p": "sensor", "name": "N"}));
    assert_eq!((home.points.len(), home.devices.skipped()), (8000, Vec::new()));
}

#[test]
fn the_work_for_one_message_is_bounded() {
    let mut home = TestHome::default();
    add_components(
        &mut home,
        "a",
        2000,
        |_| json!({"p": "sensor", "val_tpl": "{{ value | upper }}"}),
    );
    assert!(home.send("s", "x".repeat(50_000)).len() < 2000);
    assert_eq!(home.send("s", "x").len(), 2000);
    assert_eq!(home.times_exceeded("message_fuel"), 1);
}

#[test]
fn descriptions_are_bounded_singly_and_together() {
    let mut home = TestHome::with_entity(
        "sensor",
        json!({"stat_t": "s", "name": "n".repeat(limits::DESCRIPTION_BYTES_MAX)}),
    );
    assert!(home.skip_reason(&discovery_topic("sensor")).contains("256 KiB"));

    let padded = format!("{{\"stat_t\":\"s\"}}{}", " ".repeat(250_000));
    let fresh = true;
    for n in 0..300 {
        home.receive(&format!("homeassistant/sensor/{n}/config"), padded.as_bytes(), fresh);
    }
    assert!(home.points.len() > 250 && home.points.len() * padded.len() < limits::ALL_DESCRIPTIONS_BYTES_MAX);
    assert_eq!(
        home.times_exceeded("description_memory") as usize,
        300 - home.points.len()
    );
}

#[test]
fn skipped_topics_and_wildcards_are_bounded() {
    let mut home = TestHome::default();
    add_components(
        &mut home,
        "a",
        1001,
        |n| json!({"p": "sensor", "stat_t": format!("+/{n}")}),
    );
    assert_eq!(
        (home.points.len(), home.times_exceeded("wildcards")),
        (limits::WILDCARD_FILTERS_MAX, 1)
    );

    for n in 0..1005 {
        home.send(&format!("homeassistant/fan/{n}/config"), "?");
    }
    assert_eq!(
        (home.devices.skipped().len(), home.times_exceeded("skipped")),
        (limits::SKIPPED_TOPICS_MAX, 5)
    );
}

#[test]
fn topics_with_listeners_work_when_no_more_can_be_remembered() {
    let mut home = TestHome::default();
    let fresh = true;
    for n in 0..=limits::REMEMBERED_TOPICS_MAX {
        home.receive(&n.to_string(), b"lost", fresh);
    }
    assert_eq!(home.times_exceeded("remembered_messages"), 1);

    // The topic `20000` was the first one beyond the limit.
    home.add_entity("sensor", json!({"stat_t": "20000"}));
    assert_eq!(home.value("sensor.x"), Json::Null);
    assert_eq!(home.value_after("20000", "kept", "sensor.x"), "kept");
    home.send("homeassistant/sensor/y/config", json!({"stat_t": "20000"}));
    assert_eq!(home.value("sensor.y"), "kept");
}

//! Tests that the Jinja templates in device descriptions give the same results as in Home Assistant.

use serde_json::{Value as Json, json};

use super::{TestHome, discovery_topic};

/// Runs a text sensor's template on a fixed JSON message. Returns the template's output, JSON null if the value becomes
/// unknown, or `None` if the sensor reports nothing.
fn run_template(template: &str) -> Option<Json> {
    let mut home = TestHome::with_entity("sensor", json!({"stat_t": "s", "val_tpl": template}));
    assert_eq!(home.devices.skipped(), [], "{template}");

    // 2026-07-01 10:00:00.4 UTC.
    home.devices.set_time(1_782_900_000_400);
    home.devices.set_zone(jiff::tz::TimeZone::get("Europe/Berlin").ok());

    let state =
        json!({"f": 21.456, "i": 5, "n": null, "t": true, "s": "Ab,c", "d": "12", "l": [1, 2], "o": {"k": "v"}});
    home.send("s", state);
    home.point("sensor.x").fresh_values.first().map(|value| json!(value))
}

/// Evaluates one expression with `run_template`. `@` is short for `value_json`.
fn evaluate(expression: &str) -> Option<Json> {
    run_template(&format!("{{{{ {} }}}}", expression.replace('@', "value_json")))
}

#[test]
fn numbers_are_converted_and_rounded() {
    for (source, expected) in [
        ("@.f | round(1)", "21.5"),
        ("@.f | round(1, 'floor')", "21.4"),
        ("2.5 | round", "2"),
        ("@.d | round(1)", "12.0"),
        ("@.d | multiply(0.1) | round(2)", "1.2"),
        ("@.n | float(0)", "0"),
        ("float(@.d) / 8", "1.5"),
        ("@.s | int(default=3)", "3"),
        ("'-7.9' | int", "-7"),
        ("'0x1F' | int(base=16)", "31"),
        ("@.i | bitwise_and(0x04)", "4"),
        ("-@.i * 2 + 7 // 2 - 2 ** 3 % 5", "-10"),
        ("min(max(2 * (@.i + 100), 0), 1e2)", "100.0"),
        ("is_number(@.d) and @.s is not is_number", "True"),
        ("'%.1f' | format(@.f)", "21.5"),
        ("'%02x:%s' % (@.i, @.d)", "05:12"),
        ("'{:.2f}'.format(@.f)", "21.46"),
    ] {
        assert_eq!(evaluate(source), Some(json!(expected)), "{source}");
    }
}

#[test]
fn texts_and_collections_have_their_filters_and_methods() {
    for (source, expected) in [
        ("@['o'].k", "v"),
        ("@.t", "True"),
        ("@.l", "[1, 2]"),
        ("@.l.0 ~ @.l[-1] ~ @.s[1:3]", "12b,"),
        ("@.s.split(',')[0].lower()", "ab"),
        ("@.s.strip('Ac') | upper", "B,"),
        ("@.s.startswith(('x', 'A')) | iif('ON', 'OFF')", "ON"),
        ("{'12': 'twelve'}.get(@.d, 'other')", "twelve"),
        ("['a', 'Ab,c'].index(@.s)", "1"),
        ("@.o.values() | first", "v"),
        ("@.l | map('string') | join('+')", "1+2"),
        ("(@.o | to_json | from_json).k", "v"),
        ("@.s | truncate(3, True, '')", "Ab,"),
        ("'yes' | bool", "True"),
        ("@.i is divisibleby 5 and @.i not in @.l and not @.i is in [1]", "True"),
        (r"@.s | regex_replace('(b),', '\\1-')", "Ab-c"),
        (r"'21 °C' | regex_replace(find=' °C', replace='')", "21"),
        (r"'a12b7' | regex_findall_index('\d+', 1)", "7"),
        (
            "@.s is match('a', ignorecase=True) and not @.s is match('b') and @.s is search('b')",
            "True",
        ),
    ] {
        assert_eq!(evaluate(source), Some(json!(expected)), "{source}");
    }
}

#[test]
fn a_missing_field_changes_nothing_unless_the_template_handles_it() {
    let sources = [
        "@.x",
        "@.x.y",
        "@.x | float(0)",
        "@.x | is_defined",
        "@.x + 1",
        "@.x > 1",
        "1 < @.n",
        "@.n | int",
    ];
    for source in sources {
        assert_eq!(evaluate(source), None, "{source}");
    }

    for source in ["@.n", "@.get('x')", "@.x | default(None)", "'nan' | float"] {
        assert_eq!(evaluate(source), Some(Json::Null), "{source}");
    }

    assert_eq!(evaluate("'on' if @.x is defined else 'off'"), Some(json!("off")));
}

#[test]
fn statements_comments_and_white_space_work() {
    for (template, expected) in [
        (
            "{% if value_json.n %} a {% elif value_json.i >= 5 %} b {% else %} c {% endif %}",
            "b",
        ),
        ("{% set words = {5: 'five'} %}{{ words[value_json.i] }}", "five"),
        (
            "{% for k, v in value_json.o.items() if v %}{{ loop.index }}{{ k }}{{ v }}{% endfor %}",
            "1kv",
        ),
        ("a{#} {{ not closed #} {{- '}}' -}} \n b", "a}}b"),
        ("{\"a\":{\"b\":{{value_json.i}}}}", "{\"a\":{\"b\":5}}"),
        ("{{ value_json.i }} W", "5 W"),
    ] {
        assert_eq!(run_template(template), Some(json!(expected)), "{template}");
    }
}

#[test]
fn what_is_not_supported_is_named() {
    for (template, reason) in [
        ("{{ states(1) }}", "function states"),
        ("{{ value | area_name }}", "filter area_name"),
        ("{{ value.center(9) }}", "method center"),
        ("{% macro m() %}{% endmacro %}", "statement macro"),
        ("{{ value_json. }}", "not expected"),
        ("{{ value", "not closed"),
        ("{% if value %}", "syntax error"),
    ] {
        let home = TestHome::with_entity("sensor", json!({"stat_t": "s", "val_tpl": template}));
        assert!(
            home.skip_reason(&discovery_topic("sensor")).contains(reason),
            "{template}: {:?}",
            home.devices.skipped()
        );
    }
}

#[test]
fn dates_are_in_the_zone_of_the_home() {
    for (source, expected) in [
        ("now()", "2026-07-01 12:00:00+02:00"),
        ("utcnow().strftime('%d.%m. %H:%M')", "01.07. 10:00"),
        (
            "(as_timestamp(now()) - @.i) | timestamp_local",
            "2026-07-01T11:59:55+02:00",
        ),
        (
            "(now() - timedelta(hours=@.i - 1) + timedelta(1)).replace(minute=7).isoformat()",
            "2026-07-02T08:07:00+02:00",
        ),
        ("1.5 | timestamp_utc", "1970-01-01T00:00:01.500000+00:00"),
        ("0 | timestamp_custom('%H') + 0 | timestamp_custom('%H', false)", "0100"),
        ("@.i | as_datetime | as_local", "1970-01-01 01:00:05+01:00"),
        ("as_timestamp('1970-01-01 02:00') - 2 * 3", "3594.0"),
        (
            "now().replace(tzinfo=utcnow().tzinfo).isoformat(timespec='seconds')",
            "2026-07-01T12:00:00+00:00",
        ),
        ("strptime('1.5', '%S.%f').time()", "00:00:01.500000"),
        ("as_timestamp(@.s, 7)", "7"),
        ("strptime('3.2.2026', '%d.%m.%Y')", "2026-02-03 00:00:00"),
        ("strptime('10:00Z', '%H:%M%z')", "1900-01-01 10:00:00+00:00"),
        ("now() - as_datetime('2026-06-30T09:30:00Z')", "1 day, 0:30:00"),
        (
            "1 + 1 if not now() - timedelta(1) > now() and now().hour + 1 == 13 else 0",
            "2",
        ),
    ] {
        assert_eq!(evaluate(source), Some(json!(expected)), "{source}");
    }

    for source in [
        "now() - timedelta(seconds=@.x)",
        "as_timestamp(now()) - @.x",
        "@.x | timestamp_local",
        "now() + 1",
    ] {
        assert_eq!(evaluate(source), None, "{source}");
    }
}

#[test]
fn a_loop_can_collect_pairs() {
    let template = "{% set n = namespace(all=[]) %}{% for k, v in zip('abc', [1, 0, 3]) %}\
        {% if not v %}{% continue %}{% endif %}{% set n.all = n.all + [(k, v)] %}{% endfor %}\
        {{ dict.from_keys(n.all | reject('eq', ('c', 3))) | to_json }}";
    assert_eq!(run_template(template), Some(json!(r#"{"a":1}"#)));
    // A value is copied when it is stored in a namespace, so this makes no cycle.
    assert_eq!(
        run_template("{% set n = namespace(a=1) %}{% set n.a = n %}{{ n.a.a }}"),
        Some(json!("1"))
    );
}

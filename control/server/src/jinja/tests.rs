//! Tests the renderer. The long check `control/templates` confirms that Ansible gives the results in `cases/`.

use hearsay_control::model::time::Time;
use serde::Deserialize;
use serde_json::json;

use super::*;

#[derive(Deserialize)]
struct Cases {
    case: Vec<Case>,
}

#[derive(Deserialize)]
struct Case {
    template: String,
    /// What Ansible renders, unless it fails.
    text: Option<String>,
    /// A part of our error, if we fail.
    error: Option<String>,
}

fn host(name: &str, (key, value): (&str, &str), variables: &str) -> TemplateHost {
    let facts = json!({ "platform": { "kernel": "{{ secrets }}", "default_ipv4": { "address": "10.0.0.1" } } });
    let host = Host {
        name: name.to_owned(),
        cluster: "demo".to_owned(),
        machine: String::new(),
        key_hash: String::new(),
        labels: [(key.to_owned(), value.to_owned())].into(),
        facts: facts.to_string(),
        next_order: 1,
        seen_order: 0,
        gossip_address: String::new(),
        enrolled_at: Time(1),
        seen_at: Time(1),
        clone: None,
    };
    TemplateHost {
        host,
        variables: serde_json::from_str(variables).unwrap(),
    }
}

/// Renders a template for h1, with these variables and the secret `token`. An error is returned as its text.
fn render(template: &str, variables: &str) -> String {
    let hosts = vec![host("h1", ("web", "true"), variables)];
    let renderer = Renderer::new(hosts, [("a.j2".to_owned(), template.to_owned())].into());
    let secrets = [("token".to_owned(), "hunter2".to_owned())].into();
    renderer
        .render("a.j2", "h1", &secrets)
        .unwrap_or_else(|error| error.to_string())
}

#[test]
fn a_template_gives_ansibles_text_or_an_error() {
    let Cases { case: cases } = toml::from_str(include_str!("cases/cases.toml")).unwrap();
    let hosts = [
        ("h3", ("role", "cache")),
        ("h2", ("web", "true")),
        ("h1", ("web", "true")),
    ];
    let hosts = hosts.map(|(name, label)| host(name, label, include_str!("cases/variables.json")));
    let parts = [
        ("base", include_str!("cases/templates/parts/base.j2")),
        ("macros", include_str!("cases/templates/parts/macros.j2")),
        ("server", include_str!("cases/templates/parts/server.j2")),
    ];
    let parts = parts.map(|(name, text)| (format!("templates/parts/{name}.j2"), text.to_owned()));
    let files = cases
        .iter()
        .enumerate()
        .map(|(index, case)| (index.to_string(), case.template.clone()));
    let renderer = Renderer::new(hosts.into(), files.chain(parts).collect());

    for (index, Case { template, text, error }) in cases.into_iter().enumerate() {
        match (renderer.render(&index.to_string(), "h1", &BTreeMap::new()), error) {
            (Err(error), Some(part)) => assert!(error.to_string().contains(&part), "{template}{error}"),
            (Ok(rendered), None) => assert_eq!(Some(rendered), text, "{template}"),
            (result, _) => panic!("{template}{result:?}"),
        }
    }
}

#[test]
fn an_error_names_the_file_the_line_and_the_expression() {
    let variables = r#"{"db": {"port": 1}, "url": "x{{ db.host }}"}"#;
    for (template, expected) in [
        ("a\n{{ db.host | upper }}", "a.j2:2: undefined value, at `db.host`"),
        (
            "#jinja2: trim_blocks: True\n\n{{ url }}",
            "a.j2:3: undefined value, at `db.host`, by way of `url`",
        ),
        (
            "a\r\n{% if %}",
            "a.j2:2: syntax error: unexpected end of block, at `%}`",
        ),
        (
            "{{ db.port | ipaddr }}",
            "a.j2:1: the filter `ipaddr` is unknown or not supported, at `db.port | ipaddr`",
        ),
    ] {
        assert_eq!(render(template, variables), expected);
    }
}

#[test]
fn secrets_reach_templates_and_variables_but_no_error() {
    let variables = r#"{"password": "{{ secrets.token }}"}"#;
    assert_eq!(
        render("{{ secrets['token'] }} {{ password }}", variables),
        "hunter2 hunter2"
    );

    for expression in [
        "{}[password]",
        "password + 1",
        "password | from_json",
        "password | hash(password)",
        "'a' | regex_search(password ~ '(')",
        "[1] | map(password)",
        "[1] | select(password)",
        "missing | mandatory(password)",
        "undef(password)",
        "'%d' % password",
        "lookup('vars', password)",
        "dict(**{password: 1}) | to_json(**{password: 1})",
    ] {
        let error = render(&format!("{{{{ {expression} }}}}"), variables);
        assert!(error.starts_with("a.j2:1: ") && !error.contains("hunter2"), "{error}");
    }
}

#[test]
fn facts_are_no_templates_and_an_unknown_one_has_no_default() {
    let template = "{{ ansible_kernel }} {{ ansible_facts['default_ipv4'].address }} {{ hostvars.h1.ansible_kernel }}";
    assert_eq!(render(template, "{}"), "{{ secrets }} 10.0.0.1 {{ secrets }}");

    for fact in [
        "ansible_eth0",
        "ansible_facts.mounts",
        "ansible_default_ipv4.mtu",
        "hostvars.h1.ansible_lsb",
    ] {
        let error = render(&format!("{{{{ {fact} | default(1) }}}}"), "{}");
        assert!(error.contains("does not have this fact"), "{error}");
    }
    assert!(render("{{ ansible_facts | to_json }}", "{}").contains("name a single one"));
}

#[test]
fn an_unsafe_text_is_not_rendered_and_lines_end_with_lf() {
    let variables = r#"{"alert": {"__ansible_unsafe": "{{ $value }}"}}"#;
    assert_eq!(
        render("{% if true %}\r\n{{ alert }}\r\n{% endif %}\r\n", variables),
        "{{ $value }}\n"
    );
}

#[test]
fn a_template_that_would_exhaust_the_server_is_refused() {
    let doubling = |step: &str| {
        format!("{{% set n = namespace(a='x') %}}{{% for _ in range(99) %}}{{% set n.a = {step} %}}{{% endfor %}}")
    };
    for (template, expected) in [
        ("{% macro f() %}{{ f() }}{% endmacro %}{{ f() }}", "150 levels deep"),
        ("{% include 'a.j2' %}", "150 levels deep"),
        ("{% extends 'a.j2' %}", "150 levels deep"),
        (
            "{% for _ in [1] recursive %}{{ loop([1]) }}{% endfor %}",
            "150 levels deep",
        ),
        (
            &format!("{{{{ {}1 }}}}", "1 + ".repeat(100_000)),
            "more than 500 names and operators",
        ),
        (&doubling("[n.a]"), "64 levels deep"),
        (&doubling("[n.a, n.a]"), "more than 16 MiB"),
        (&doubling("n.a ~ n.a"), "more than 16 MiB"),
        ("{{ 'x' * 10 ** 12 }}", "more than 16 MiB"),
        ("{{ range(10 ** 12) }}", "more than 16 MiB"),
        ("{{ range(999) | map('center', 9999999) }}", "more than 256 MiB"),
        (
            "{% for _ in range(999) %}{{ 'x' * 9999 }}{% endfor %}",
            "more than 4 MiB",
        ),
        (
            "{% set r = range(9999) %}{% for a in r %}{% for b in r %}{% endfor %}{% endfor %}",
            "more than 5 seconds",
        ),
    ] {
        let error = render(template, "{}");
        assert!(error.contains(expected), "{template:.100}: {error:.200}");
    }
}

//! Tests the reading of folders, and what each host gets of them.

use hearsay_control::model::configuration::{Delivery, Refresh, WantedPackage, WantedUnit};
use hearsay_control::model::secret::Secret;
use serde_json::json;

use super::*;

/// The hosts `db` and `web`, whose roles are their names, and `far` in another cluster.
fn inventory() -> Inventory {
    let host = |(name, cluster): (&str, &str)| {
        let row = json!({
            "name": name, "cluster": cluster, "machine": name, "labels": { "role": name }, "next_order": 1,
            "seen_order": 0, "gossip_address": "", "enrolled_at": 0, "seen_at": 0,
        });
        serde_json::from_value(row).unwrap()
    };
    let secret = Secret {
        clusters: ["near".to_owned()].into(),
        value: Some("value".to_owned()),
    };
    let imported = serde_json::from_str(r#"{ "a": "imported", "b": "imported" }"#).unwrap();

    Inventory {
        hosts: [("db", "near"), ("far", "other"), ("web", "near")].map(host).into(),
        variables: [("web".to_owned(), imported)].into(),
        secrets: [("pw".to_owned(), secret)].into(),
    }
}

fn folder(files: &[(&str, &str)]) -> Folder {
    let files = files
        .iter()
        .map(|(name, text)| ((*name).to_owned(), Content(text.as_bytes().into())));
    Folder::new(files.collect(), None, None).unwrap()
}

fn deliver(folder: &Folder, host: &str) -> Result<Delivery, String> {
    let inventory = inventory();
    let host = inventory.hosts.iter().find(|row| row.name == host).unwrap();
    let delivery = Resolver::new(folder, &inventory).and_then(|mut resolver| resolver.delivery(host, str::to_owned));
    delivery.map_err(|error| format!("{error:#}"))
}

fn text_of(delivery: &Delivery, path: &str) -> String {
    let digest = delivery.manifest.files[path].content.as_ref().unwrap();
    String::from_utf8(delivery.contents[digest].0.to_vec()).unwrap()
}

#[test]
fn each_mistake_is_named_with_its_line() {
    let cases = [
        ("pakage.web = {}", "unknown key `pakage`"),
        ("file./etc/motd.content = ''", "put it in quotes"),
        ("package.web\u{a0}= {}", "U+00A0"),
        ("package.web = true", "expected a table, such as {}"),
        (
            "package.web = { version = '1', absent = true }",
            "package web: it has a `version`",
        ),
        ("package.'-y' = {}", "package -y: `name` is"),
        ("unit.web = {}", "unit web: it states nothing"),
        ("unit.'web*'.running = true", "unit web*: `name` is"),
        (
            "unit = { web.running = true, 'web.service'.enabled = true }",
            "declared twice",
        ),
        ("file.motd.content = ''", "write the whole path"),
        ("file.'/etc/../motd'.content = ''", "write the whole path"),
        ("file.'/etc//motd'.content = ''", "write the whole path"),
        ("file.'/a' = {}", "file /a: give exactly one of"),
        ("file.'/a' = { content = '', absent = true }", "give exactly one of"),
        ("file.'/a' = { absent = true, mode = '644' }", "an absent file has no"),
        ("file.'/a'.template = '../t.j2'", "the folder has no file \"../t.j2\""),
        ("file.'/a'.source = 't.j2'", "without rendering it"),
        ("file.'/a' = { content = '', mode = 644 }", "`mode` needs quotes"),
        ("file.'/a' = { content = '', mode = 'u+x' }", "write octal digits"),
        ("file.'/a' = { content = '', owner = 'a:' }", "write USER, USER:GROUP"),
        ("file.'/a' = { content = '', check = ' ' }", "would always pass"),
        ("file.'/a' = { content = '', reload = true }", "`reload` needs a text"),
        ("file.'/a' = { content = '', secrets = 'pw' }", "only a `template`"),
        (
            "file.'/a' = { template = 't.j2', secrets = 'my password' }",
            "needs names, not values: `hearsay",
        ),
        ("file.'/{{ inventory_hostname }}'.content = ''", "a path is no template"),
        (
            "file.'/a'.content = '{{.Name}} {{ port }}'",
            "`content` is not rendered",
        ),
        ("health = ''", "would always pass"),
    ];
    for (line, expected) in cases {
        let error = deliver(
            &folder(&[("a.toml", &format!("on = 'all'\n\n{line}")), ("t.j2", "")]),
            "web",
        )
        .unwrap_err();
        assert!(
            error.starts_with("a.toml:3: ") && error.contains(expected),
            "{line}: {error}"
        );
    }
}

#[test]
fn a_folder_must_choose_its_hosts() {
    let error = |name, text| deliver(&folder(&[(name, text)]), "web").unwrap_err();
    assert!(error("sub/a.toml", "on = 'all'").contains("no file *.toml at its top"));
    assert!(error("a.toml", "package.web = {}").starts_with("a.toml has no `on`"));
    assert!(error("a.toml", "on = 'role=wbe'").starts_with("a.toml: `on`: "));

    let windows = folder(&[
        ("A.TOML", "\u{feff}on = 'db'\r\npackage.web = {}\r\n"),
        ("b.toml", "# Empty."),
    ]);
    assert_eq!(deliver(&windows, "db").unwrap().manifest.thing_count(), 1);
    assert!(deliver(&windows, "web").unwrap().manifest.is_empty());
}

#[test]
fn two_files_may_claim_a_thing_only_if_they_agree() {
    let with = |first: &str, second: &str| {
        let files = [
            ("a.toml", &*format!("on = 'all'\n{first}")),
            ("b.toml", &format!("on = 'web'\n{second}")),
        ];
        let folder = folder(&files);
        deliver(&folder, "db").unwrap();
        deliver(&folder, "web").map(|delivery| delivery.manifest)
    };

    for (first, second, thing) in [
        ("file.'/a'.content = '1'", "file.'/a'.content = '2'", "file /a"),
        (
            "file.'/a'.content = '1'",
            "file.'/a' = { content = '1', mode = '600' }",
            "file /a",
        ),
        ("package.web = {}", "package.web.absent = true", "package web"),
        (
            "unit.web.running = true",
            "unit.'web.service'.running = false",
            "unit web",
        ),
    ] {
        let expected = format!("web: a.toml and b.toml declare the {thing} differently");
        assert!(with(first, second).unwrap_err().starts_with(&expected), "{second}");
    }
    assert!(
        with("file.'/a'.absent = true", "file.'/a/b'.content = ''")
            .unwrap_err()
            .contains("/a/b lies in it")
    );

    let first =
        "file.'/a' = { content = '1', reload = ['x', 'y'], restart = 'y' }\nunit.x.running = true\npackage.p = {}";
    let manifest = with(
        first,
        &first.replace("running", "enabled").replace("{}", "{ version = '2' }"),
    )
    .unwrap();
    assert_eq!(
        manifest.units["x"],
        WantedUnit { running: Some(true), enabled: Some(true) }
    );
    assert_eq!(manifest.packages["p"], WantedPackage::Version("2".to_owned()));
    assert!(
        manifest.files["/a"]
            .readers
            .values()
            .eq(&[Refresh::Reload, Refresh::Restart])
    );
}

#[test]
fn the_narrowest_file_sets_a_variable() {
    let mut files = vec![
        ("t.j2", "{{ a }} {{ b }} {{ c }} {{ d }}\n"),
        ("1.toml", "on = 'web'\nvars.d = 'host'"),
        ("2.toml", "on = 'role=web'\nvars = { c = 'group', d = 'group' }"),
        (
            "3.toml",
            "on = 'all'\nvars = { b = 'all', c = 'all', d = 'all' }\nfile.'/a'.template = './t.j2'",
        ),
        (
            "4.toml",
            "on = 'cluster=near'\nvars = { c = 'group', d = 'other group' }",
        ),
    ];
    assert_eq!(
        text_of(&deliver(&folder(&files), "web").unwrap(), "/a"),
        "imported all group host\n"
    );
    assert!(
        deliver(&folder(&files), "db")
            .unwrap_err()
            .starts_with("db: t.j2:1: undefined")
    );

    files.remove(1);
    let error = deliver(&folder(&files), "web").unwrap_err();
    assert!(
        error.starts_with("web: 2.toml and 4.toml give the variable d different values"),
        "{error}"
    );
}

#[test]
fn a_template_sees_only_the_secrets_and_hosts_that_it_may() {
    let declaration = "on = 'all'\nfile.'/a' = { template = 't.j2', secrets = 'pw' }";
    let mut secret = folder(&[
        ("a.toml", declaration),
        ("t.j2", "{{ secrets.pw }} {{ groups.all | join }}\n"),
    ]);
    assert!(
        deliver(&secret, "far")
            .unwrap_err()
            .contains("not for the cluster other")
    );

    let delivery = deliver(&secret, "web").unwrap();
    assert_eq!(text_of(&delivery, "/a"), "value dbfarweb\n");
    assert_eq!(delivery.manifest.files["/a"].mode, Some(0o600));

    secret.clusters = Some(["near".to_owned()].into());
    assert_eq!(text_of(&deliver(&secret, "web").unwrap(), "/a"), "value dbweb\n");

    let undeclared = folder(&[
        ("a.toml", "on = 'all'\nfile.'/a'.template = 't.j2'"),
        ("templates/t.j2", "{{ secrets.pw | default('changeme') }}"),
    ]);
    assert!(deliver(&undeclared, "web").unwrap_err().contains("add it to `secrets`"));
}

#[test]
fn the_stored_folder_of_version_1_opens() {
    let json = include_str!("folder-1.json");
    let stored = Folder::from_json(json).unwrap();
    assert_eq!(text_of(&deliver(&stored, "web").unwrap(), "/etc/motd"), "web\n");
    assert_eq!(stored.scope(&inventory().hosts).unwrap(), ["web".to_owned()].into());
    assert_eq!(serde_json::to_string(&stored).unwrap(), json.trim());

    assert!(
        Folder::from_json(r#"{"format":2}"#)
            .unwrap_err()
            .to_string()
            .contains("newer version")
    );
}

#[test]
fn the_stored_schema_for_the_reference_of_declarations_is_the_generated_one() {
    use hearsay_testing::schema;

    let generator = schemars::generate::SchemaSettings::draft07().into_generator();
    let mut root = schema::tidy(
        generator
            .into_root_schema_for::<declaration::DeclarationFields>()
            .to_value(),
    );
    schema::require_one_of(
        &mut root["definitions"]["File"],
        &["template", "source", "content", "absent"],
    );
    schema::assert_is_stored("declaration", "Declaration", root);
}

#[test]
fn an_applied_folder_outlives_the_hosts_that_it_names() {
    let mut new = folder(&[("a.toml", "on = 'web,h[1-2],role=gone,!env=test'\npackage.p = {}")]);
    new.on = Some("all,!h9".to_owned().try_into().unwrap());
    assert!(deliver(&new, "web").is_err() && new.scope(&inventory().hosts).is_err());

    let applied = Folder::from_json(&serde_json::to_string(&new).unwrap()).unwrap();
    assert_eq!(applied.scope(&inventory().hosts).unwrap().len(), 3);
    assert_eq!(
        ["db", "web"].map(|host| deliver(&applied, host).unwrap().manifest.thing_count()),
        [0, 1]
    );
}

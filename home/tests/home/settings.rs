//! Tests which settings win when a module and its provider have different copies, and how the replaced settings are
//! recovered. The copy that was edited last wins.

use std::{fs, mem};

use hearsay_testing::until_seen;
use serde_json::{Value, json};

use crate::support::house::{LEVEL_POINT, switch_command};
use crate::support::http::ApiClient;
use crate::support::module::Module;
use crate::support::provider::Provider;
use crate::support::{await_match, column};

const REPLACED_PATH: &str = "/api/settings/replaced";

/// Sets a room, a rule and a member's key. Returns the secret of that key.
fn add_settings(api: &ApiClient) -> Option<String> {
    api.expect(200, "PATCH", "/api/devices/a-lamp", &json!({ "room": "Hall" }));
    let rule = json!({ "when": { "device": "a-meter", "point": LEVEL_POINT, "above": 5 }, "then": switch_command("a-lamp", true) });
    api.expect(201, "PUT", "/api/rules/full", &rule);
    api.create_key(&json!({ "name": "mia", "role": "member" })).key
}

/// Waits until the owner finds these rules and keys on both sides.
#[track_caller]
fn await_settings(provider: &Provider, module: &Module, rules: &[&str], keys: &[&str]) {
    for api in [&provider.api(module), &module.api] {
        until_seen(
            "the owner's key",
            || api.status("GET", "/api/session"),
            |&status| status == 200,
        );
        await_match(&json!([rules, keys]), || {
            json!(["/api/rules", "/api/keys"].map(|path| column(&api.get(path), "name")))
        });
    }
}

/// Starts a stopped module with a new token of the home `a`, so that it takes the place of the home's former module.
fn start_as_successor(provider: &Provider, module: &mut Module) {
    let renewed = provider
        .operator
        .expect(201, "POST", "/api/homes/a/token", &Value::Null);
    module.flags = vec!["--provider".to_owned(), renewed["token"].as_str().unwrap().to_owned()];
    module.start_again();
}

#[test]
fn a_replacement_that_has_run_alone_gets_the_settings_of_its_home() {
    let provider = Provider::start();
    let home = provider.add_household("a");
    add_settings(&provider.api(&home.module));

    for is_dated in [false, true] {
        let mut module = Module::start();
        let now = module.api.now();
        module.stop();
        if is_dated {
            // Release 0.1.2 dates the settings even if nobody has edited them.
            let database = rusqlite::Connection::open(module.file("home.db")).unwrap();
            database
                .execute("UPDATE settings SET json = json_set(json, '$.version', ?1)", [now])
                .unwrap();
        }

        start_as_successor(&provider, &mut module);
        await_settings(&provider, &module, &["full"], &["mia", "owner"]);
        assert_eq!(
            [provider.api(&module).get(REPLACED_PATH), module.api.get(REPLACED_PATH)],
            [json!([]), json!([])]
        );
    }
}

#[test]
fn a_new_owner_key_reaches_the_provider_and_is_no_edit() {
    let provider = Provider::start();
    let mut module = provider.add_household("a").module;

    for (rules, keys) in [(&[][..], &["owner"][..]), (&["full"], &["mia", "owner"])] {
        let former = provider.api(&module);
        let flags = mem::take(&mut module.flags);
        module.stop();
        if !rules.is_empty() {
            add_settings(&former);
        }

        fs::remove_file(module.file("owner-key")).unwrap();
        module.start_again();
        module.flags = flags;
        module.restart();

        await_settings(&provider, &module, rules, keys);
        assert_eq!(former.status("GET", "/api/session"), 401);
    }
}

#[test]
fn the_provider_logs_and_recovers_what_an_edited_replacement_displaces() {
    let mut provider = Provider::start();
    let home = provider.add_household("a");
    let member = add_settings(&provider.api(&home.module));

    let mut module = Module::start();
    module.api.create_key(&json!({ "name": "fitter", "role": "member" }));
    module.stop();
    start_as_successor(&provider, &mut module);

    await_settings(&provider, &module, &[], &["fitter", "owner"]);
    provider.await_log("the home a (names and rooms: 1, rules: 1, keys: 1)");

    provider.restart(&[]);
    let api = provider.api(&module);
    let lost = api.get(REPLACED_PATH)[0].clone();
    api.expect(204, "POST", REPLACED_PATH, &lost);
    await_settings(&provider, &module, &["full"], &["fitter", "mia", "owner"]);

    for server in [&api, &module.api] {
        assert_eq!(
            ["GET", "POST"].map(|method| server.with_key(member.as_deref()).status(method, REPLACED_PATH)),
            [403; 2]
        );
    }

    // A key that was revoked since must not return with the recovered settings.
    api.expect(204, "DELETE", "/api/keys/mia", &Value::Null);
    api.expect(204, "POST", REPLACED_PATH, &lost);
    await_settings(&provider, &module, &["full"], &["fitter", "owner"]);

    provider.operator.expect(204, "DELETE", "/api/homes/a", &Value::Null);
    assert!(!provider.has_on_disk("a-lamp"));
}

#[test]
fn a_module_logs_and_keeps_the_edits_that_the_provider_displaces() {
    let provider = Provider::start();
    let mut module = provider.add_household("a").module;
    // Without its flags, the module runs without the provider and accepts edits of its own.
    let api = provider.api(&module);
    let flags = mem::take(&mut module.flags);

    module.restart();
    add_settings(&module.api);

    let edited = module.api.now();
    until_seen("a later time", || api.now(), |&now| now > edited + 3);
    api.create_key(&json!({ "name": "late", "role": "member" }));

    module.flags = flags;
    module.restart();
    await_settings(&provider, &module, &[], &["late", "owner"]);
    // The log names the file in which the module keeps its displaced settings.
    assert!(module.log().contains("settings.replaced-1"));

    api.expect(204, "POST", REPLACED_PATH, &module.api.get(REPLACED_PATH)[0]);
    await_settings(&provider, &module, &["full"], &["late", "mia", "owner"]);
    assert_eq!(api.get("/api/devices/a-lamp")["room"], "Hall");

    api.expect(204, "DELETE", "/api/rules/full", &Value::Null);
    await_settings(&provider, &module, &[], &["late", "mia", "owner"]);
    assert!(
        !module.file("settings.replaced-2").exists(),
        "an ordinary edit leaves a copy"
    );
}

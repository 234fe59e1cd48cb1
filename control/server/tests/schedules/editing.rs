//! Tests how schedules outlive their author: edits, exports, changes of the owner, catching up on missed runs, and the
//! warnings of requests that break a schedule.

use std::time::Duration;

use hearsay_testing::until_seen_async;
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};

use super::{
    EVERY_SECOND, NO_BODY, assert_refused, cron_schedule, job, run_to_end, schedule_events, send, until_skipped,
};
use crate::access::TwoClusterServer;
use crate::support::{ApiClient, start_server};

/// Sends a request that must succeed, and returns the warnings of its response.
async fn warnings(client: &ApiClient, request: &str, body: &Value) -> Vec<String> {
    let (method, path) = request.split_once(' ').unwrap();
    let response = client.send_bytes(method, path, body.to_string().as_bytes()).await;
    assert!(response.status < 300, "{request}: {response:?}");

    let headers = response
        .head
        .lines()
        .filter_map(|line| line.strip_prefix("hearsay-warning: "));
    headers
        .map(|text| percent_decode_str(text).decode_utf8().unwrap().into_owned())
        .collect()
}

/// Returns a cron expression that is due once a year, `seconds` from now.
fn due_once_in(seconds: u64) -> String {
    let due = jiff::Timestamp::now() + Duration::from_secs(seconds);
    due.strftime("%-S %-M %-H %-d %-m *").to_string()
}

#[tokio::test]
async fn whoever_changes_the_work_owns_it_and_only_an_admin_assigns_another() {
    let world = TwoClusterServer::new().await;
    let admin = &world.admin;
    let olga = world.add_account("olga", json!({ "web": "operator" })).await;
    let adam = world.add_account("adam", json!({ "web": "admin" })).await;
    let vera = world.add_account("vera", json!({ "*": "viewer" })).await;
    send(
        admin,
        "POST /api/schedules",
        &cron_schedule("a", "@yearly", &job("h1")),
        201,
    )
    .await;
    let edit = "PATCH /api/schedules/a";

    let edited = send(&olga, edit, &json!({ "cron": "0 3 1 1 *", "catch_up": "2h" }), 200).await;
    assert_eq!(
        ["owner", "cron", "zone", "catch_up"].map(|key| &edited[key]),
        ["admin", "0 3 1 1 *", "UTC", "2h"]
    );

    // With admin's rights, `all` would reach the cluster db.
    assert_refused(
        &olga,
        edit,
        &json!({ "on": "all", "owner": "admin" }),
        403,
        "in all clusters",
    )
    .await;
    assert_refused(&adam, edit, &json!({ "owner": "admin" }), 403, "in all clusters").await;
    assert_refused(&vera, edit, &json!({ "owner": "vera" }), 403, "the role operator").await;
    assert_refused(
        admin,
        edit,
        &json!({ "owner": "vera" }),
        403,
        "vera needs the role operator",
    )
    .await;
    assert_refused(admin, edit, &json!({ "owner": "nobody" }), 400, "no account nobody").await;
    assert_refused(&olga, edit, &json!({ "on": "h2" }), 400, "no host h2").await;

    send(&olga, &format!("{edit}?dry_run=true"), &json!({ "on": "all" }), 200).await;
    assert_eq!(run_to_end(&world, admin, "a").await, "admin h1");
    send(&olga, edit, &json!({ "on": "all" }), 200).await;
    assert_eq!(run_to_end(&world, admin, "a").await, "olga h1");

    // A takeover alone must not carry the job into the cluster db.
    assert_refused(
        admin,
        edit,
        &json!({ "owner": "admin" }),
        409,
        "also reach db: add `,&cluster=web`",
    )
    .await;
    let mut same_hosts = json!({ "job": job("all") });
    let identical = send(admin, edit, &same_hosts, 200).await;
    assert_eq!(
        json!([identical["changed"], identical["owner"]]),
        json!([false, "olga"])
    );
    same_hosts["job"]["keep_going"] = true.into();
    assert_refused(admin, edit, &same_hosts, 409, "also reach db").await;
    same_hosts["on"] = "all,&cluster=web".into();
    send(admin, edit, &same_hosts, 200).await;
    assert_eq!(run_to_end(&world, admin, "a").await, "admin h1");

    let on_request = send(admin, edit, &json!({ "owner": "adam", "cron": null }), 200).await;
    assert_eq!([&on_request["cron"], &on_request["catch_up"]], [&Value::Null; 2]);
    assert_eq!(run_to_end(&world, admin, "a").await, "adam h1");
    assert_refused(admin, edit, &json!({ "catch_up": "1h" }), 400, "belongs to `cron`").await;

    let expected = "olga schedule.changed a: runs at 0 3 1 1 * in UTC as olga, up to 2h late, with the hosts all";
    assert!(schedule_events(admin).await.contains(&expected.to_owned()));
}

#[tokio::test]
async fn new_hosts_of_one_stage_do_not_carry_another_stage_into_a_further_cluster() {
    let world = TwoClusterServer::new().await;
    let admin = &world.admin;
    let olga = world.add_account("olga", json!({ "web": "operator" })).await;
    let two_stages = |first, second| json!({ "stage": [job(first)["stage"][0], job(second)["stage"][0]] });
    let schedule = json!({ "name": "a", "job": two_stages("all", "h1") });
    send(&olga, "POST /api/schedules", &schedule, 201).await;
    let edit = "PATCH /api/schedules/a";

    for of_second_stage in [
        json!({ "on": "h1", "stage": 2 }),
        json!({ "on": "h2", "stage": 2 }),
        json!({ "job": two_stages("all", "h2") }),
    ] {
        assert_refused(admin, edit, &of_second_stage, 409, "stage 1 would also reach db").await;
    }
    assert_eq!(run_to_end(&world, admin, "a").await, "olga h1");

    // A stage may go to another cluster if the request says so.
    let stated = json!({ "on": "all", "stage": 1 });
    send(admin, &format!("{edit}?dry_run=true"), &stated, 200).await;
    send(
        admin,
        edit,
        &json!({ "job": two_stages("all,&cluster=web", "h2") }),
        200,
    )
    .await;
    assert_eq!(run_to_end(&world, admin, "a").await, "admin h1");
}

#[tokio::test]
async fn an_export_has_no_secret_and_an_edit_keeps_what_it_has_withheld() {
    let world = TwoClusterServer::new().await;
    let admin = &world.admin;
    let olga = world.add_account("olga", json!({ "*": "operator" })).await;
    let first = json!({ "shell": "a", "env": { "A": "first {{.x}}" }, "secret_env": { "B": "tiger" }, "stdin": "in" });
    let saved = json!({ "stage": [
        { "on": "h1", "exec": first },
        { "on": "h2", "exec": { "script": "b", "env": { "A": "second" } } },
        { "on": "h2", "file": { "to": "/c", "content": "third" } },
    ] });
    send(admin, "POST /api/schedules", &json!({ "name": "a", "job": saved }), 201).await;

    let mut job = olga.get("/api/schedules/a/export").await["job"].clone();
    let markers = hearsay_control::template::withheld::markers(&job);
    let paths = Vec::from_iter(markers.iter().map(|path| path[1..].join(".")));
    let expected = [
        "0.exec.env.A",
        "0.exec.secret_env.B",
        "0.exec.stdin_base64",
        "1.exec.env.A",
        "2.file.content",
    ];
    assert_eq!(
        (paths, &job["stage"][0]["exec"]["shell"]),
        (expected.map(String::from).into(), &json!("a"))
    );

    // The same job under another name has the same values, but an export belongs to its own schedule.
    let schedule = json!({ "name": "twin", "job": saved });
    send(admin, "POST /api/schedules", &schedule, 201).await;
    assert_refused(
        admin,
        "PATCH /api/schedules/twin",
        &json!({ "job": job }),
        400,
        "export it again",
    )
    .await;
    assert_refused(
        admin,
        "POST /api/schedules",
        &json!({ "name": "b", "job": job }),
        400,
        "is withheld",
    )
    .await;
    assert_refused(
        &olga,
        "GET /api/schedules/a/export?with_values=true",
        NO_BODY,
        403,
        "role admin",
    )
    .await;

    // A marker cannot bring a value to a place that views show.
    let mut leak = job.clone();
    leak["stage"][0]["exec"]["shell"] = job["stage"][0]["exec"]["secret_env"]["B"].clone();
    assert_refused(
        &olga,
        "PATCH /api/schedules/a",
        &json!({ "job": leak }),
        400,
        "is withheld",
    )
    .await;

    // The stages change places. Sending the same job again must not swap their values back.
    job["stage"].as_array_mut().unwrap().swap(0, 1);
    for _ in 0..2 {
        send(&olga, "PATCH /api/schedules/a", &json!({ "job": job }), 200).await;
    }

    // The job gains a parameter, so the braces in the first value must be escaped.
    job["parameters"] = json!({ "x": {} });
    job["stage"][0]["exec"]["secret_env"] = json!({ "C": "{{x}}" });
    send(
        &olga,
        "PATCH /api/schedules/a",
        &json!({ "job": job, "values": { "x": "lion" } }),
        200,
    )
    .await;

    let export = admin.get("/api/schedules/a/export?with_values=true").await;
    let stages = &export["job"]["stage"];
    assert_eq!(stages[0]["exec"]["env"]["A"], "second");
    assert_eq!(stages[1]["exec"]["env"]["A"], "first {{{{.x}}");
    assert_eq!(stages[2]["file"]["content"], "third");
    assert_eq!(export["values"], json!({ "x": { "withheld": true } }));
    let everything = format!(
        "{export}{}{:?}",
        admin.get("/api/schedules/a").await,
        schedule_events(admin).await
    );
    assert!(
        !everything.contains("tiger") && !everything.contains("lion"),
        "{everything}"
    );

    // In a job that does not use it as a secret, the saved value would be shown.
    let unused = json!({ "job": { "parameters": { "x": {} }, "stage": [{ "on": "h1", "exec": { "shell": "a" } }] } });
    assert_refused(
        &olga,
        "PATCH /api/schedules/a?dry_run=true",
        &unused,
        400,
        "would show the value",
    )
    .await;
}

#[tokio::test]
async fn new_hosts_need_the_number_of_a_stage_if_the_stages_differ() {
    let world = TwoClusterServer::new().await;
    let olga = world.add_account("olga", json!({ "*": "operator" })).await;
    let stages = ["h2", "h1"].map(|on| job(on)["stage"][0].clone());
    send(
        &olga,
        "POST /api/schedules",
        &json!({ "name": "a", "job": { "stage": stages } }),
        201,
    )
    .await;

    assert_refused(
        &olga,
        "PATCH /api/schedules/a",
        &json!({ "on": "h1" }),
        400,
        "different hosts",
    )
    .await;
    let moved = send(&olga, "PATCH /api/schedules/a", &json!({ "on": "h2", "stage": 2 }), 200).await;
    assert_eq!(moved["clusters"], json!(["db"]));
}

#[tokio::test]
async fn a_request_that_breaks_a_schedule_names_it() {
    let world = TwoClusterServer::new().await;
    let admin = &world.admin;
    let ci = world
        .add_account("ci", json!({ "web": "operator", "db": "operator" }))
        .await;
    let olga = world.add_account("olga", json!({ "web": "operator" })).await;
    let label = async |client: &ApiClient, labels: Value| {
        warnings(client, "PATCH /api/hosts/h1", &json!({ "labels": labels })).await
    };

    assert_eq!(label(admin, json!({ "role": "front" })).await, [""; 0]);
    send(
        admin,
        "PUT /api/secrets/db",
        &json!({ "value": "tiger-12", "clusters": ["*"] }),
        201,
    )
    .await;
    let mut with_secret = job("h2");
    with_secret["stage"][0]["exec"]["secrets"] = json!({ "PASSWORD": "db" });
    for (name, job) in [
        ("backup", job("all")),
        ("front", job("role=front")),
        ("dump", with_secret),
    ] {
        send(&ci, "POST /api/schedules", &json!({ "name": name, "job": job }), 201).await;
    }
    let assert_warns = |warnings: Vec<String>, expected: &[&str]| {
        let fits = warnings
            .iter()
            .zip(expected)
            .all(|(warning, start)| warning.starts_with(start));
        assert!(fits && warnings.len() == expected.len(), "{warnings:?}");
    };

    assert_warns(
        label(&olga, json!({})).await,
        &["the schedule front cannot run now: no host fits `role=front`"],
    );
    assert!(admin.get("/api/schedules/front").await["obstacle"].is_string());
    assert_warns(label(&olga, json!({ "role": "front" })).await, &[]);

    let narrower = json!({ "value": "tiger-13", "clusters": ["web"] });
    assert_warns(
        warnings(admin, "PUT /api/secrets/db", &narrower).await,
        &["the schedule dump cannot run now"],
    );
    send(
        admin,
        "PUT /api/secrets/db",
        &json!({ "value": "tiger-14", "clusters": ["db"] }),
        200,
    )
    .await;
    assert_warns(
        warnings(admin, "DELETE /api/secrets/db", NO_BODY).await,
        &["the schedule dump cannot run now"],
    );

    send(&ci, "POST /api/tokens", &json!({ "valid": "1h" }), 201).await;
    let newest = &admin.get("/api/tokens").await[0]["id"];
    assert_warns(
        warnings(admin, &format!("DELETE /api/tokens/{newest}"), NO_BODY).await,
        &["the schedules backup, dump, front will still run as ci"],
    );

    let set_role =
        async |role: Value| warnings(admin, "PATCH /api/accounts/ci", &json!({ "roles": { "db": role } })).await;
    assert_warns(
        set_role("viewer".into()).await,
        &["the schedule backup will no longer run on h2"],
    );
    assert_warns(set_role("operator".into()).await, &[]);
    assert_warns(
        warnings(admin, "DELETE /api/hosts/h2", NO_BODY).await,
        &["the schedule backup will no longer run on h2"],
    );
    assert_warns(
        warnings(admin, "DELETE /api/accounts/ci", NO_BODY).await,
        &["the schedules backup, front cannot run now: the owner ci was removed"],
    );
}

#[tokio::test]
async fn no_due_time_is_lost_or_repeated_while_the_schedule_is_edited() {
    let world = TwoClusterServer::new().await;
    let admin = &world.admin;
    let olga = world.add_account("olga", json!({ "*": "operator" })).await;
    send(
        admin,
        "POST /api/schedules",
        &cron_schedule("a", EVERY_SECOND, &job("h1")),
        201,
    )
    .await;

    let mut edit_count = 0;
    while admin.get("/api/jobs").await.as_array().unwrap().len() < 3 {
        edit_count += 1;
        let (client, zone) = if edit_count % 2 == 0 {
            (admin, "UTC")
        } else {
            (&olga, "Asia/Tokyo")
        };
        let (request, mut body) = if edit_count % 3 == 0 {
            (
                "POST /api/schedules?replace=true",
                cron_schedule("a", EVERY_SECOND, &job("h1")),
            )
        } else {
            ("PATCH /api/schedules/a", json!({ "on": "h1" }))
        };
        body["zone"] = zone.into();
        send(client, request, &body, 200).await;
    }
    send(admin, "POST /api/schedules/a/pause", NO_BODY, 200).await;

    // The key of a timed run ends with its due time in seconds. A busy machine may skip a time, and then says so.
    let due_time = |job: &Value| {
        job["request_key"]
            .as_str()
            .unwrap()
            .rsplit('-')
            .next()
            .unwrap()
            .parse()
            .unwrap()
    };
    let times: Vec<u64> = admin
        .get("/api/jobs")
        .await
        .as_array()
        .unwrap()
        .iter()
        .map(due_time)
        .collect();
    let was_skipped = schedule_events(admin)
        .await
        .iter()
        .any(|line| line.contains("schedule.skipped"));
    let follows = |pair: &[u64]| pair[0] == pair[1] + 1 || (was_skipped && pair[0] > pair[1]);
    assert!(times.windows(2).all(follows), "{times:?}");
}

#[tokio::test]
async fn a_run_that_a_restart_has_missed_starts_once_if_the_schedule_catches_up() {
    let TwoClusterServer { data, server, admin } = TwoClusterServer::new().await;
    let mut schedule = cron_schedule("lost", &due_once_in(3), &job("h1"));
    send(&admin, "POST /api/schedules", &schedule, 201).await;
    schedule["name"] = "late".into();
    schedule["catch_up"] = "1h".into();
    send(&admin, "POST /api/schedules", &schedule, 201).await;

    server.end().await;
    tokio::time::sleep(Duration::from_millis(3100)).await;

    for _ in 0..2 {
        let server = start_server(data.path()).await;
        let admin = ApiClient { http: server.http(), token: admin.token.clone() };
        // The server polls the schedules in the order of their names.
        until_skipped(&admin, "lost", "the server was stopped").await;

        let jobs = admin.get("/api/jobs").await;
        assert_eq!(
            (jobs.as_array().unwrap().len(), &jobs[0]["schedule"]),
            (1, &json!("late"))
        );
        server.end().await;
    }
}

#[tokio::test]
async fn a_new_owner_catches_up_on_the_run_that_the_removed_one_has_lost() {
    let world = TwoClusterServer::new().await;
    let admin = &world.admin;
    let ci = world.add_account("ci", json!({ "*": "operator" })).await;
    send(
        &ci,
        "POST /api/schedules",
        &json!({ "name": "a", "job": job("h1") }),
        201,
    )
    .await;
    send(admin, "DELETE /api/accounts/ci", NO_BODY, 204).await;

    let times = json!({ "cron": due_once_in(2), "zone": "UTC", "catch_up": "1h" });
    let edited = send(admin, "PATCH /api/schedules/a", &times, 200).await;
    assert!(edited["obstacle"].as_str().unwrap().contains("ci was removed"));
    until_skipped(admin, "a", "ci was removed").await;

    for _ in 0..2 {
        send(admin, "PATCH /api/schedules/a", &json!({ "owner": "admin" }), 200).await;
        let has_one_ended_run = |runs: &Value| runs.as_array().unwrap().len() == 1 && runs[0]["ended_at"].is_u64();
        until_seen_async(
            "the run",
            async || admin.get("/api/schedules/a/runs").await,
            has_one_ended_run,
        )
        .await;
    }
}

//! Tests drift, and the hosts that are behind their folder.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;

use hearsay_testing::until;
use serde_json::Value;

use super::Fleet;
use crate::following::stop_process;
use crate::updates::backup::restore_backup;

#[test]
fn a_host_notices_drift_by_itself_and_repairs_nothing() {
    let fleet = Fleet::with_hosts(2);
    fleet.declare(r#"file."DIR/app.conf" = { template = "app.conf.j2", mode = "644" }"#);
    fleet.assert_exit("apply FOLDER --every 1s", 0, "2 updated");

    fleet.write("h2/app.conf", "port = 1");
    let event = "file h2/app.conf: content differs, since 2";
    until("the event", || fleet.run("history").stdout.contains(event));
    let drifted = || serde_json::from_str::<Value>(&fleet.run("drift --json").stdout).unwrap()["drifted"].clone();
    let since = drifted()[0]["since"].clone();

    fs::set_permissions(fleet.path("h2/app.conf"), Permissions::from_mode(0o666)).unwrap();
    fleet.assert_exit("drift", 4, "content differs, mode is 666 instead of 644");
    fleet.assert_exit("drift --on h1", 0, "nothing has drifted");
    fleet.assert_exit("update sync fleet --on all", 0, "no host is lagging");
    assert_eq!((&drifted()[0]["since"], fleet.ports().as_str()), (&since, "80 1"));
    assert_eq!(fleet.run("history").stdout.matches("component.drifted").count(), 1);

    fleet.apply("h2  warning: what h2/app.conf had is kept as demo/h2/components/fleet/overwritten/");
    fleet.assert_exit("drift", 0, "nothing has drifted");
    assert_eq!(
        fleet
            .files_with("demo/h2/components/fleet/overwritten", "port = 1")
            .len(),
        1
    );
}

#[test]
fn a_sync_spreads_neither_a_trial_nor_what_was_rolled_back() {
    let fleet = Fleet::with_hosts(2);
    let marker = format!("file.'{}'.content = 'x'", fleet.path("marker").display());
    fleet.write("fleet/marker.toml", &format!("on = 'all'\n{marker}\n"));
    fleet.apply("SUCCESSFUL");
    let first = fleet.last_update();

    fleet.set_port("81");
    fleet.assert_exit("apply FOLDER --on h1 --soak 0s", 0, "1 updated");
    fleet.assert_exit("drift", 0, "nothing has drifted");

    fleet.demo.run_ok(&["demo", "up", "3"]);
    fleet.assert_exit("drift", 4, "it has never got it");
    let sync = || fleet.run("update sync fleet --on all").stdout;
    until("the sync", || sync().contains(&format!("from update {first}\n")));
    assert_eq!(fleet.ports(), "81 80");

    fleet.set_port("82");
    fleet.apply("SUCCESSFUL");
    let withdrawn = fleet.last_update();
    fleet.demo.run_ok(&["demo", "up", "4"]);
    until("the sync", || sync().contains("SUCCESSFUL"));

    fleet.roll_back(withdrawn);
    fleet.assert_exit("drift", 4, "h4  behind fleet");
    assert!(sync().contains(&format!("from update {first}\n")));
    assert_eq!(fleet.ports(), "81 80");
}

#[test]
fn a_restored_server_syncs_nothing_until_the_next_apply() {
    let fleet = Fleet::with_hosts(1);
    fleet.apply("1 updated");
    let (file, data) = (fleet.path("backup.tar.gz"), fleet.path("demo/server"));
    let (file, data) = (file.to_str().unwrap(), data.to_str().unwrap());
    fleet.demo.run_ok(&["server", "backup", file, "--data", data]);
    fleet.set_port("81");
    fleet.apply("1 updated");

    assert_eq!(restore_backup(&fleet.demo, file).code, Some(0));
    fleet.demo.run_ok(&["demo", "up", "1"]);
    fleet.assert_exit("drift", 4, "restored from a backup, so only an apply changes it");
    fleet.assert_exit("update sync fleet --on all", 1, "restored from a backup");
    assert_eq!(fleet.ports(), "81");

    fleet.apply("1 unchanged");
    fleet.assert_exit("update sync fleet --on all", 0, "no host is lagging");
}

#[test]
fn a_host_watches_the_things_in_a_stored_record() {
    let fleet = Fleet::with_hosts(1);
    stop_process(&fleet.demo, "h1");
    let record = include_str!("../../samples/record-3-configuration.json");
    fleet.write("demo/h1/components/fleet/state/24a19434d7e67b76.json", record);
    fleet.demo.run_ok(&["demo", "up", "1"]);

    until("the drift", || {
        fleet
            .run("drift")
            .stdout
            .contains("file /srv/hearsay-sample/app.conf  is missing")
    });
    fleet.assert_exit("health", 0, "fleet  5d5bf88cd7c2  healthy");
}

#[test]
fn a_sync_serves_all_applies_and_undoes_no_rollback() {
    let fleet = Fleet::with_hosts(2);
    fleet.declare(r#"file."DIR/app.conf" = { template = "app.conf.j2", secrets = "pw" }"#);
    fleet.write("fleet/app.conf.j2", "{{ port }}-{{ secrets.pw }}");
    fleet.set_secret("old");
    fleet.apply("2 updated");
    fleet.set_port("81");
    fleet.assert_exit("apply FOLDER --on h1", 0, "1 updated");

    fleet.set_secret("new");
    fleet.assert_exit("update sync fleet --on all", 0, "1 updated");
    assert_eq!(fleet.ports(), "81-new 80-new");

    let sync = fleet.last_update();
    fleet.roll_back(sync);
    fleet.assert_exit("drift", 4, &format!("Update {sync} was rolled back here"));
    fleet.assert_exit("update sync fleet --on all", 0, "h2  stays behind until the next apply");
    assert_eq!(fleet.ports(), "81-new 80-old");

    fleet.apply("1 updated, 1 unchanged");
    fleet.set_secret("newer");
    fleet.assert_exit("update sync fleet --on all", 0, "2 updated");
}

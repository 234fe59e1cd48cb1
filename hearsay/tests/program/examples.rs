//! Runs the example script of the control plane's manual, which starts its own server and hosts as local processes.

use std::path::Path;

use crate::support::{CommandOutput, clean_command};

#[test]
fn the_example_of_an_update_shows_a_rollback() {
    let program_folder = Path::new(env!("CARGO_BIN_EXE_hearsay")).parent().unwrap().display();
    let mut example = clean_command(concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/update/run.sh"));
    let ended: CommandOutput = example
        .env("PATH", format!("{program_folder}:/usr/bin:/bin"))
        .output()
        .unwrap()
        .into();
    assert!(
        ended.code == Some(0) && ended.stdout.contains("All 6 hosts run 1.0 again"),
        "{ended:?}"
    );
}

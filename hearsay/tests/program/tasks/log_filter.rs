//! Tests that `--log` filters still work if they name the module `hearsay::tasks`, in which release 0.1.2 (commit
//! a4a1164) ran the server's orders.

use std::fs;

use super::AgentFixture;

#[test]
fn a_filter_with_the_modules_of_a4a1164_selects_their_lines() {
    let loopback_network = 139;
    let fixture = AgentFixture::new(loopback_network);
    let filter = "off,hearsay::tasks=info,hearsay::tasks::identity=warn";
    let agent_number = 1;
    let agent = fixture.sandbox.start_agent(
        agent_number,
        &[
            "--data",
            &fixture.data_folder(),
            "--server",
            &fixture.server.token,
            "--log",
            filter,
        ],
    );
    let _session = fixture.server.accept_session();

    agent.wait_for_log("connected");
    let log = fs::read_to_string(fixture.sandbox.path("n1.log")).unwrap();
    assert!(!log.contains("enrolled") && !log.contains("serving"), "{log}");
}

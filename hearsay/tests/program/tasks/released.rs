//! Tests that an agent continues from a sample data folder that release 0.1.1 (commit 5318529) has stored. The sample
//! has four orders.

use std::fs;
use std::process::Command;

use hearsay_control::session::Outcome;
use hearsay_control::session::token::JoinToken;

use super::AgentFixture;
use crate::support::RELEASED_HOST_FOLDER;

/// Copies the sample, and points it at the server of this test.
fn restore_sample(fixture: &AgentFixture) {
    let sample = format!("{RELEASED_HOST_FOLDER}/data");
    let data = fixture.data_folder();
    let copied = Command::new("cp").args(["-RT", &sample, &data]).status().unwrap();
    assert!(copied.success());
    let made_private = Command::new("chmod").args(["-R", "u+w,go=", &data]).status().unwrap();
    assert!(made_private.success());
    let text = fs::read_to_string(fixture.sandbox.path("data/server")).unwrap();
    let enrolment: serde_json::Value = serde_json::from_str(&text).unwrap();
    let stored_token = enrolment["token"].as_str().unwrap();
    let token: JoinToken = stored_token.parse().unwrap();
    assert_eq!(token.server, fixture.sandbox.address(250));
    assert_eq!(
        token.to_string(),
        stored_token,
        "a host enrols again if the text of its token changes"
    );

    fixture
        .sandbox
        .write("data/server", &text.replace(stored_token, &fixture.server.token));
}

#[test]
fn the_data_folder_of_5318529_opens_whole() {
    // The sample's join token names a server at 127.0.120.250.
    let loopback_network = 120;
    let fixture = AgentFixture::new(loopback_network);
    restore_sample(&fixture);

    let agent = fixture.start_agent();
    let mut session = fixture.server.accept_session();
    assert!(
        fixture.server.enrol_requests.try_recv().is_err(),
        "the host enrolled again"
    );
    assert_eq!(
        (session.hello.last_order, session.hello.open_orders.as_slice()),
        (4, &[1, 2, 3, 4][..])
    );

    for (order, expected) in (1..).zip([
        (Outcome::Successful, 0, "", "größe\n"),
        (Outcome::Failed, 7, "", "no\n"),
        (Outcome::Canceled, 0, "cancelled", "waiting\n"),
        (Outcome::Failed, 0, "interrupted", "begun\n"),
    ]) {
        let report = session.wait_for_report(order);
        let result = &report.result;
        assert_eq!(
            (
                result.outcome,
                result.exit_code,
                result.reason.as_str(),
                report.log_text()
            ),
            expected
        );
    }

    session.send_script(5, "echo new");
    assert_eq!(session.wait_for_report(5).log_text(), "new\n");
    // The agent has also restored its gossip state from the sample's snapshot.
    agent.wait_for_log("restored");
}

//! Tests the page of a service in the control server's web UI, with a Chromium browser.
//!
//! The fixture runs the service `q` on three local hosts. On each host, the service writes its setting `word` to a
//! file.

use hearsay_testing::{need, require};

use super::ServiceCluster;
use crate::browser::Browser;

#[test]
fn a_setting_is_applied_and_a_member_is_kept_down() {
    if !require(&[need::CHROMIUM]) {
        return;
    }

    let cluster = ServiceCluster::with_service();
    // The file has the port of the API and the port for agents, in this order.
    let ports = cluster.read("demo/ports");
    let url = format!(
        "http://127.0.0.1:{}/#/services/demo/q",
        ports.split(' ').next().unwrap()
    );
    let mut page = Browser::open(&url);

    page.fill_field("password", &cluster.read("demo/server/first-password"));
    page.click("Log in");
    page.wait_for_text("3 healthy");

    page.fill_field("word", "<b>two</b>");
    // `soak` is the time for which a changed member must stay healthy.
    page.fill_field("soak", "0s");
    page.click("Preview");
    page.wait_for_text("+WORD='<b>two</b>'");

    page.click("Apply");
    page.wait_for_text("Revert to 1");
    assert_eq!(cluster.read_host_files("word"), ["<b>two</b>"; 3]);
    page.wait_for_text("says <b>two</b>");

    page.click("Keep down");
    page.wait_for_text("Stops the members on h1");
    page.click("Apply");
    page.wait_for_text("1 stopped");
    page.wait_for_text("kept down");

    page.click("Start again");
    page.wait_for_text("Starts the members on h1");
    page.click("Apply");
    page.wait_for_text("3 healthy");
}

//! Tests the page of a service in the control server's web UI, with a Chromium browser.

use test_support::{need, require};

use super::Cluster;
use crate::browser::Browser;

#[test]
fn a_setting_is_previewed_and_applied() {
    if !require(&[need::CHROMIUM]) {
        return;
    }

    let cluster = Cluster::with_service();
    let port = cluster.read("demo/ports");
    let url = format!("http://127.0.0.1:{}/#/services/demo/q", port.split(' ').next().unwrap());
    let mut page = Browser::open(&url);

    page.write("password", &cluster.read("demo/server/first-password"));
    page.click("Log in");
    page.see("3 healthy");

    page.write("word", "<b>two</b>");
    page.write("soak", "0s");
    page.click("Preview");
    page.see("+WORD='<b>two</b>'");

    page.click("Apply");
    page.see("Revert to 1");
    assert_eq!(cluster.files("word"), ["<b>two</b>"; 3]);
    page.see("says <b>two</b>");
}

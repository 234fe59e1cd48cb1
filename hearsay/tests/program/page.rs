//! Tests the control server's web UI as a person uses it. Each test starts a server and three hosts as processes, and
//! drives a Chromium browser. In a command, `$HEARSAY_INDEX` is the host's position among the stage's hosts, from 0.

use std::fs;

use hearsay_testing::{need, require};
use rustix::process::{Pid, kill_process};

use crate::browser::Browser;
use crate::support::{Sandbox, Signal, hearsay};

/// A demo that is shut down when it is dropped. The field is its temporary folder.
struct PageDemo(Sandbox);

impl PageDemo {
    /// Runs `hearsay demo` with these arguments, and asserts that it succeeds.
    fn run_demo_command(&self, arguments: &[&str]) {
        let output = hearsay(&["demo"])
            .args(arguments)
            .env("HEARSAY_LOGIN", self.0.path("login.toml"))
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
    }

    /// Runs a command of the program against the demo, and returns whether it succeeded.
    fn succeeds(&self, arguments: &[&str]) -> bool {
        hearsay(arguments)
            .env("HEARSAY_LOGIN", self.0.path("login.toml"))
            .output()
            .unwrap()
            .status
            .success()
    }

    /// Opens the web UI.
    fn open_page(&self) -> Browser {
        // The file has the port of the API and the port for agents, in this order.
        let ports = fs::read_to_string(self.0.path("demo/ports")).unwrap();
        Browser::open(&format!("http://127.0.0.1:{}/", ports.split(' ').next().unwrap()))
    }

    /// Logs in as the admin, and waits until the page shows all three hosts as connected.
    fn log_in(&self, page: &mut Browser) {
        let password = fs::read_to_string(self.0.path("demo/server/first-password")).unwrap();
        page.fill_field("password", password.trim());
        page.click("Log in");
        page.wait_for_text("3 hosts, all connected");
    }

    /// Kills the server (`server`) or the agent of a host (such as `h3`). Its lock file has its process id.
    fn kill(&self, name: &str) {
        let pid = fs::read_to_string(self.0.path(&format!("demo/{name}/lock"))).unwrap();
        kill_process(Pid::from_raw(pid.trim().parse().unwrap()).unwrap(), Signal::KILL).unwrap();
    }
}

impl Drop for PageDemo {
    fn drop(&mut self) {
        self.run_demo_command(&["down"]);
    }
}

#[test]
fn a_command_is_followed_while_hosts_and_the_server_fail() {
    if !require(&[need::CHROMIUM]) {
        return;
    }

    let demo = PageDemo(Sandbox::new(0));
    demo.run_demo_command(&["up", "3"]);
    let mut page = demo.open_page();

    page.fill_field("password", "wrong");
    page.click("Log in");
    page.wait_for_text("name or password is wrong");
    demo.log_in(&mut page);

    page.click("Run");
    page.fill_field("on", "h*");
    page.fill_field(
        "command",
        "echo '<b>begin</b>'; while sleep 0.2; do echo $((i += 1)); done",
    );
    page.click("Run on 3 hosts");
    page.wait_for_text("3 running");
    page.click("h2");
    page.wait_for_text("Close");
    page.wait_for_text("<b>begin</b>\n1\n2\n");

    demo.kill("server");
    page.wait_for_text("The server does not answer.");
    demo.run_demo_command(&["up", "3"]);
    page.wait_for_presence("The server does not answer.", false);
    // The command counts upwards, so this line shows that the page receives output again after the restart.
    page.wait_for_text("\n40\n");

    demo.kill("h3");
    page.wait_for_text("the host is dead");
    page.click("Cancel");
    page.wait_for_text("1 failed, 2 cancelled");
    page.click("Hosts");
    page.wait_for_text("3 hosts, 2 connected");
    page.wait_for_text("dead, seen");
}

#[test]
fn output_is_shown_at_once_and_grouped_only_if_it_is_equal() {
    if !require(&[need::CHROMIUM]) {
        return;
    }

    let demo = PageDemo(Sandbox::new(0));
    demo.run_demo_command(&["up", "3"]);
    let mut page = demo.open_page();
    demo.log_in(&mut page);

    page.click("Run");
    page.fill_field("on", "h[1-3]");
    page.fill_field("command", "echo answer $((HEARSAY_INDEX / 2))");
    page.click("Run on 3 hosts");
    page.wait_for_text("2 hosts, same output");
    page.wait_for_text("answer 0");
    page.wait_for_text("answer 1");

    // These outputs have the same length, and differ only after the part that the page reads.
    page.click("Run");
    page.fill_field("on", "all,!h3");
    page.fill_field("command", "seq 100000; echo last $HEARSAY_INDEX");
    page.click("Run on 2 hosts");
    page.wait_for_text("2 succeeded");
    page.wait_for_presence("Loading the output.", false);
    page.wait_for_text("The beginning of 589 kB, too long to compare.");
    page.wait_for_presence("same output", false);
    page.click("Show the full log");
    // A long log is drawn in blocks, and `innerText` has an empty line between them.
    page.wait_for_text("\n100000\n");
    page.wait_for_text("last 0");
}

#[test]
fn each_host_has_its_own_result() {
    if !require(&[need::CHROMIUM]) {
        return;
    }

    let demo = PageDemo(Sandbox::new(0));
    demo.run_demo_command(&["up", "3"]);
    let mut page = demo.open_page();
    demo.log_in(&mut page);

    // The command fails on the first host only. With `keep-going`, the other hosts still run it.
    page.click("Run");
    page.fill_field("on", "all");
    page.fill_field("command", "test $HEARSAY_INDEX != 0");
    page.fill_field("parallel", "1");
    page.fill_field("on-failure", "keep-going");
    page.click("Run on 3 hosts");
    page.wait_for_text("1 failed, 2 succeeded");
    page.wait_for_text("keep going");
    page.wait_for_text("exit code 1");

    page.click("Hosts");
    page.click("h2");
    page.wait_for_text("successful\njob failed");
}

#[test]
fn stages_show_their_names_options_dry_runs_and_skipped_hosts() {
    if !require(&[need::CHROMIUM]) {
        return;
    }

    let demo = PageDemo(Sandbox::new(0));
    demo.run_demo_command(&["up", "3"]);
    let mut page = demo.open_page();
    demo.log_in(&mut page);

    let target = demo.0.path("target").display().to_string();
    let job = format!(
        r#"
        keep_going = true
        [[stage]]
        name = "Probe"
        on = "all"
        exec = {{ shell = "test $HEARSAY_INDEX != 0", cwd = "/usr", env = {{ COLOUR = "green" }} }}
        [[stage]]
        on = "all"
        file = {{ to = {target:?}, content = "new line\n", dry_run = true }}
        "#
    );
    let file = demo.0.write("job.toml", &job);
    assert!(!demo.succeeds(&["job", "submit", &file]));

    page.click("Jobs");
    page.click("1");
    page.wait_for_text("Probe");
    page.wait_for_text("directory /usr");
    page.wait_for_text("variables COLOUR");
    page.wait_for_text("Dry run: this stage changes no file.");
    page.wait_for_text("+new line");
    page.wait_for_text("2 succeeded, 1 skipped");
    page.wait_for_text("the host failed in stage 1");
}

#[test]
fn the_overview_leads_to_the_failures_of_a_schedule_and_a_batch() {
    if !require(&[need::CHROMIUM]) {
        return;
    }

    let demo = PageDemo(Sandbox::new(0));
    demo.run_demo_command(&["up", "3"]);
    let mut page = demo.open_page();
    demo.log_in(&mut page);
    page.wait_for_text("Nothing now or in the last 7 days");

    let file = demo.0.write(
        "job.toml",
        "[[stage]]\non = 'all'\nexec.shell = 'test $HEARSAY_HOST != h2'",
    );
    assert!(demo.succeeds(&[
        "schedule", "add", "probe", "--job", &file, "--cron", "@yearly", "--zone", "UTC"
    ]));

    page.click("probe");
    page.click("Pause");
    page.wait_for_text("Resume");

    assert!(!demo.succeeds(&["schedule", "run", "probe"]));
    assert!(!demo.succeeds(&[
        "batch", "run", "--on", "all", "--count", "3", "--", "test", "{}", "!=", "1"
    ]));

    page.click("Overview");
    page.wait_for_text("on h2: exit code 1");
    page.click("Batch 1");
    page.wait_for_text("2 successful");

    page.click("Overview");
    page.click("Dismiss past failures");
    page.wait_for_presence("on h2", false);
}

#[test]
fn a_saved_job_runs_with_the_values_of_its_form() {
    if !require(&[need::CHROMIUM]) {
        return;
    }

    let demo = PageDemo(Sandbox::new(0));
    demo.run_demo_command(&["up", "3"]);
    let job = r#"
        [parameters]
        service = { choices = ["nginx", "redis"], default = "nginx", description = "The one that hangs" }
        ticket = { pattern = "[A-Z]+-[0-9]+" }
        note = "no note"

        [[stage]]
        on = "h1"
        exec.command = ["echo", "restart", "{{service}}", "for", "{{ticket}}", "with", "{{note}}"]
        "#;
    let file = demo.0.write("job.toml", job);
    assert!(demo.succeeds(&["schedule", "add", "restart", "--job", &file]));

    let mut page = demo.open_page();
    demo.log_in(&mut page);
    page.click("Schedules");
    page.click("restart");
    page.wait_for_text("The one that hangs");

    // The server's refusal names the parameter, and the form keeps the other values.
    page.fill_field("value-service", "redis");
    page.fill_field("value-ticket", "soon");
    page.click("Run now");
    page.wait_for_text("`ticket` must match the pattern");

    page.fill_field("value-ticket", "OPS-7");
    page.click("Run now");
    page.wait_for_text("restart redis for OPS-7 with no note");
    page.wait_for_text("1 succeeded");
    page.wait_for_text("started by admin");
}

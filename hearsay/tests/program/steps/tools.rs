//! Tests the variables and requests that the steps of an update pass to Docker. A script stands in for Docker here, and
//! `checks/updates` tests with real container engines.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;

use hearsay_control::model::release::{Kind, Release};
use hearsay_control::model::step::Step;

use super::{StepHost, failure_reason};
use crate::jobs::Demo;
use crate::support::{CommandOutput, Sandbox, hearsay};

/// The stand-in for `docker`. It has the container `web`, whose volume `/data` has a folder `db` unless the file
/// `docker.empty` exists. The new image has `VOLUME /data/db`. Pulls fail if the file `docker.offline` exists.
///
/// Like an engine with the containerd image store, it cancels a request whose sender has closed its half of the
/// connection.
const FAKE_DOCKER: &str = r#"#!/bin/bash
container() {
    printf '[{"Id":"%s","Name":"/%s","Image":"%s","RestartCount":0,"State":{"Status":"running","ExitCode":0},
        "Config":{"Image":"app"},"HostConfig":{"AutoRemove":false,"RestartPolicy":{"Name":"no","MaximumRetryCount":0}},
        "Mounts":[{"Type":"volume","Name":"%064d","Destination":"%s"}]}]' "$1" "$2" "$3" 0 "$4"
}
case $* in
'container inspect web') container old web app:1 /data ;;
'container inspect trial') container trial "$(cat "$0.name")" app:2 /data/db ;;
pull*) [ ! -e "$0.offline" ] || { echo no route >&2; exit 1; } ;;
create*) echo "$3" >"$0.name" && echo trial ;;
*'{{.Id}}'*) echo app:2 ;;
'system dial-stdio')
    read -r request
    timeout 0.1 cat >/dev/null && { printf 'HTTP/1.0 499 \r\n\r\n{"message":"context canceled"}'; exit; }
    case $request in
    HEAD*) [ -e "$0.empty" ] && echo 'HTTP/1.0 404 Not Found' || echo 'HTTP/1.0 200 OK' ;;
    *) printf 'HTTP/1.0 201 Created\r\n\r\n{"Id":"trial"}' ;;
    esac ;;
esac
"#;

impl StepHost {
    /// Writes an executable stand-in into the folder `tools`.
    fn write_tool(&self, name: &str, script: &str) {
        fs::create_dir_all(self.0.0.path("tools")).unwrap();
        let path = self.0.0.write(&format!("tools/{name}"), script);
        fs::set_permissions(path, Permissions::from_mode(0o755)).unwrap();
    }

    /// Runs the step that prepares `release`, with the stand-ins first in `PATH`. `ticket` identifies the
    /// update.
    fn prepare_with_tools(&self, ticket: u64, release: &Release) -> CommandOutput {
        let step = Step::Prepare(ticket.into(), Box::new(release.clone()));
        let exec = step.to_exec();

        let path = format!("PATH={}:/usr/bin:/bin", self.0.0.path("tools").display());
        let mut arguments = vec!["exec", "--on", "h1", "--env", &path, "--"];
        arguments.extend(exec.command.iter().map(String::as_str));
        self.0.run(&arguments)
    }
}

fn container_release() -> Release {
    let mut release = Release::new("web", "2", Kind::Container);
    release.image = Some("app:2".to_owned());
    release
}

#[test]
fn only_tools_get_the_agents_docker_engine_and_proxy() {
    let unused_network = 0;
    let host = StepHost(Demo(Sandbox::new(unused_network)));
    let mut up = hearsay(&["demo", "up", "1"]);
    up.env("HEARSAY_LOGIN", host.0.0.path("login.toml"));
    up.env("DOCKER_HOST", "unix:///agents-engine")
        .env("http_proxy", "http://agents-proxy.invalid");
    assert!(up.output().unwrap().status.success());

    let reporting_script = "#!/bin/sh\necho \"got $(env | grep agents- | sort | xargs).\" >&2\nexit 1\n";
    host.write_tool("docker", reporting_script);
    let failure = failure_reason(&host.prepare_with_tools(1, &container_release()));
    assert!(failure.ends_with("got DOCKER_HOST=unix:///agents-engine."), "{failure}");

    // The hooks are those for the installation, the health check and the rollback.
    let update = host.build_update(2, ["env >seen", "", ""]);
    host.install(&update);
    assert!(host.read("root/seen").contains("HEARSAY_VERSION=2") && !host.read("root/seen").contains("agents-"));
    assert!(!host.0.run_ok(&["exec", "--on", "h1", "--", "env"]).contains("agents-"));
}

#[test]
fn inheriting_keeps_its_request_open_and_hides_no_data() {
    let host = StepHost::up();
    host.write_tool("docker", FAKE_DOCKER);

    let mut release = container_release();
    // The new container takes over the options of the old one, including its volumes.
    release.inherit = Some(true);
    let overlap = "the new volume at /data/db lies within the inherited /data";
    let refusal = failure_reason(&host.prepare_with_tools(1, &release));
    assert!(
        refusal.starts_with(overlap) && refusal.ends_with("--force"),
        "{refusal}"
    );

    let expect_warning = |ticket, release: &Release| {
        let ended = host.prepare_with_tools(ticket, release);
        assert!(
            ended.code == Some(0) && ended.stdout.contains(&format!("warning: {overlap}")),
            "{ended:?}"
        );
    };

    release.force = true;
    expect_warning(2, &release);

    release.force = false;
    host.0.0.write("tools/docker.empty", "");
    expect_warning(3, &release);
}

#[test]
fn a_failed_pull_installs_no_local_image_unless_a_digest_names_it() {
    let host = StepHost::up();
    host.write_tool("docker", FAKE_DOCKER);
    host.0.0.write("tools/docker.offline", "");

    let mut release = container_release();
    for (ticket, force) in [(1, false), (2, true)] {
        release.force = force;
        let refusal = failure_reason(&host.prepare_with_tools(ticket, &release));
        assert!(
            refusal.starts_with("cannot pull app:2") && refusal.contains("--no-pull"),
            "{refusal}"
        );
    }

    let local = Release { no_pull: true, ..container_release() };
    release.image = Some(format!("app@sha256:{}", "0".repeat(64)));
    for (ticket, release) in [(3, local), (4, release)] {
        let ended = host.prepare_with_tools(ticket, &release);
        assert_eq!(ended.code, Some(0), "{ended:?}");
    }
}

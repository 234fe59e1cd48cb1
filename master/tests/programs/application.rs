//! Tests outages (sleep, leave and crash) that an application requests from its own agent, instead of the plan ordering
//! them. An application is a program that the laboratory runs beside each node.

use event_log::record::APPLICATION_FAULTS;

use super::*;

/// The application. Three nodes request an outage as soon as they start, before the run has begun.
const OUTAGE_SCRIPT: &str = r#"
api() { curl --silent --show-error --fail --unix-socket "$HEARSAY_API" "http://agent/api/$@"; }
case $LAB_NODE in
    n001) api faults --json '{"sleep": "300ms"}' ;;
    n002) api faults --json '{"leave": true}' ;;
    n003) api faults --json '{"crash": true}' ;;
esac
"#;

/// Returns a test folder with `OUTAGE_SCRIPT` and a plan that runs it on five nodes. `image` is the plan's line that
/// names a Docker image, or empty.
fn new_fixture(tag: &str, image: &str) -> ExperimentFixture {
    // `3, 5` are the cluster sizes in `PLAN`.
    let fixture = ExperimentFixture::new(
        tag,
        &format!(
            "{image}\napplication = [\"sh\", \"outage.sh\"]\n{}",
            PLAN.replace("3, 5", "5")
        ),
    );
    fs::write(fixture.folder.path().join("outage.sh"), OUTAGE_SCRIPT).unwrap();
    fixture
}

/// Checks that the master has recorded the three outages, and has completed the run without a warning.
fn assert_outages(log: &Log) {
    // The faults that applications request are numbered from `APPLICATION_FAULTS`, above those of the plan.
    let ordered = support::master_records(log).into_iter().filter_map(|what| match what {
        RecordBody::FaultOrdered { fault, text, .. } if *fault >= APPLICATION_FAULTS => text.split(',').next(),
        _ => None,
    });
    assert_eq!(
        ordered.collect::<BTreeSet<_>>(),
        ["crash of n003", "leave of n002", "sleep 300ms of n001"].into()
    );

    assert!(support::master_records(log).contains(&&RecordBody::NodeKilled { name: "n003".to_owned() }));
    assert!(
        log.lines
            .iter()
            .any(|line| line.node == "n002" && line.record.what == RecordBody::NodeStopped)
    );
    assert_eq!(
        support::master_records(log).last(),
        Some(&&RecordBody::RunEnded { complete: true })
    );
    assert!(support::warnings(log).is_empty(), "{:?}", support::warnings(log));
}

#[test]
fn the_master_expects_the_outages_that_applications_ask_for() {
    if !require(&[need::CURL]) {
        return;
    }

    let fixture = new_fixture("out", "");
    assert_succeeds(&mut fixture.master("local"));
    assert_outages(&fixture.read_log());
}

#[test]
fn an_application_runs_in_its_image() {
    if !require(&[need::INTERFACES, need::DOCKER_ENGINE, need::CURL]) {
        return;
    }

    let image = format!("hearsay-application:t{}", std::process::id());
    let fixture = new_fixture("img", &format!("image = \"{image}\""));
    let _images = ImageGuard::new(&fixture, &[&image]);
    import_image(&image, "curl");

    let output = fixture.master("auto").output().unwrap();
    assert!(
        output.status.success() && output_text(&output).contains("backend: docker"),
        "{}",
        output_text(&output)
    );
    assert_outages(&fixture.read_log());
}

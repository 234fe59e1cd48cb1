//! Tests the applications that the laboratory runs beside each node. They can work together, and can request outages
//! (sleep, leave and crash) from their own agents, instead of the plan ordering them.

use gossip_records::record::APPLICATION_FAULTS;

use super::*;

/// A plan that leaves time for applications to start on a busy machine, and for the work that its events cause.
const WORK_PLAN: &str = "name = \"work\"\n[cluster]\nsizes = [3]\n[protocol]\npreset = \"local\"\n\
                         [events]\ncount = 4\nquiet = \"1s\"\nlimit = \"20s\"\nidle = \"10s\"\n";

/// An application. Three nodes request an outage as soon as they start, before the run has begun.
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

#[test]
fn the_applications_of_a_cluster_do_their_work_together() {
    if !require(&[need::PYTHON]) {
        return;
    }

    let fixture = ExperimentFixture::new(
        "app",
        &format!("application = [\"python3\", \"worker.py\"]\n{WORK_PLAN}"),
    );
    let program = Path::new(env!("CARGO_MANIFEST_DIR")).join("../experiments/plans/worker.py");
    fs::copy(program, fixture.folder.path().join("worker.py")).expect("it is there");
    let output = fixture.master("local").output().expect("it starts");
    assert!(output.status.success(), "{}", output_text(&output));

    let log = fixture.read_log();
    let notes = log.lines.iter().filter_map(|line| match &line.record.what {
        RecordBody::Noted { text } => Some((line.node.as_str(), text.as_str())),
        _ => None,
    });
    let notes: Vec<(&str, &str)> = notes.collect();

    let workers: BTreeSet<&str> = notes
        .iter()
        .filter(|(_, text)| text.starts_with("work from"))
        .map(|note| note.0)
        .collect();
    assert_eq!(workers.len(), 3, "{notes:?}");
    // There are 78,498 primes below one million.
    assert!(
        notes
            .iter()
            .any(|(_, text)| *text == "78498 primes, counted by 3 workers"),
        "{notes:?}"
    );

    // An application that fails at its start makes the experiment fail.
    fs::write(fixture.folder.path().join("worker.py"), "import nothing_like_this").expect("written");
    let output = fixture.master("local").output().expect("it starts");
    assert!(
        !output.status.success() && output_text(&output).contains("\"python3\": it ended early"),
        "{}",
        output_text(&output)
    );
    let log = fixture.read_log();
    assert!(
        support::failure(&log).contains("ended early"),
        "the report has the reason"
    );
}

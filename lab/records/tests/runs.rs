//! Tests how the keys that shape the runs of a plan, such as `repeat`, `place` and `burst`, are read, checked and
//! stored.

use std::path::Path;
use std::time::{Duration, SystemTime};

use gossip_plan::{Backend, Part, Place, Plan, node_name};
use gossip_records::circumstances::{Build, describe};
use gossip_records::manifest::Manifest;
use gossip_records::write::Writer;

const PLAN: &str = r#"name = "p"
repeat = 2
[cluster]
sizes = [4, 16]
[events]
idle = "1s"
[[setting]]
name = "plain"
[[setting]]
name = "faults"
sizes = [16]
[[setting.fault]]
sleep = { duration = "1s" }
nodes = { random = 9 }
[[setting.fault]]
loss = { probability = 0.1, burst = 5 }
place = "network"
"#;

fn parse(text: &str) -> Result<Plan, String> {
    Plan::parse("p.toml", text).map_err(|error| error.to_string())
}

#[test]
fn each_repetition_has_its_own_seed_and_a_setting_only_its_sizes() {
    let runs = parse(PLAN).unwrap().runs();
    let listed: Vec<_> = runs
        .iter()
        .map(|run| (run.index, run.repetition, run.key.size, &*run.key.setting))
        .collect();
    let first = [(0, 0, 4, "plain"), (1, 0, 16, "plain"), (2, 0, 16, "faults")];
    assert_eq!(
        listed,
        [first, [(3, 1, 4, "plain"), (4, 1, 16, "plain"), (5, 1, 16, "faults")]].concat()
    );

    // The first repetition has the plan's own seed, which is 1 by default.
    assert_eq!((runs[0].seed, runs[2].seed), (1, 1));
    assert!(runs[3].seed != 1 && runs[3].seed == runs[5].seed);
}

#[test]
fn faults_have_their_place_and_bursts() {
    let plan = parse(PLAN).unwrap();
    assert_eq!(
        (
            plan.place_of(&plan.settings[1].faults[0]),
            plan.place_of(&plan.settings[1].faults[1])
        ),
        (Place::Node, Place::Network)
    );
    assert!(plan.uses_reflector());

    let strikes = plan
        .strikes(&plan.runs()[2], &(0..16).map(node_name).collect::<Vec<_>>())
        .unwrap();
    assert_eq!(
        strikes[1].text,
        "loss 10 % at all nodes, in bursts of 5, in the network"
    );
    assert_eq!(plan.events.idle.get(), Duration::from_secs(1));
}

#[test]
fn a_plan_without_the_keys_has_one_repetition_and_its_faults_at_the_nodes() {
    let plan = parse("name = \"p\"\n[cluster]\nsizes = [8, 4]").unwrap();
    assert_eq!((plan.runs().len(), plan.place), (2, Place::Node));
    assert_eq!(plan.events.idle.get(), Duration::from_secs(5));
}

#[test]
fn errors_name_the_line_and_the_remedy() {
    for (old, new, expected) in [
        ("repeat = 2", "repeat = 0", "p.toml:2: repeat = 0 must be 1 to 10000"),
        (
            "repeat = 2",
            "repeat = \"2\"",
            "p.toml:2: repeat = \"2\": string \"2\", expected a whole number",
        ),
        ("repeat = 2", "repaet = 2", "`setting`, `repeat`, `place`, `image`"),
        (
            "repeat = 2",
            "image = \"a\\nRUN b\"",
            "p.toml:2: image = \"a\\nRUN b\" is not the name of an image",
        ),
        (
            "idle = \"1s\"",
            "idle = \"1\"",
            "p.toml:6: idle = \"1\": \"1\" is not a time",
        ),
        ("idle = \"1s\"", "idel = \"1s\"", "`every`, `idle`"),
        (
            "sizes = [16]",
            "sizes = [17]",
            "p.toml:11: sizes: 17 is not among the sizes of [cluster]",
        ),
        ("sizes = [16]", "sizes = []", "p.toml:11: sizes = [] never runs"),
        ("sizes = [16]", "sizes = [4]", "two must stay"),
        (
            "name = \"plain\"",
            "name = \"plain\"\nsizes = [16]",
            "p.toml:4: sizes: no setting is run with 4 nodes",
        ),
        (
            "burst = 5",
            "burst = 0.5",
            "p.toml:16: loss = { probability = 0.1, burst = 0.5 }: burst = 0.5 is not a mean",
        ),
        ("burst = 5", "burst = nan", "is not a mean number"),
        ("burst = 5", "bursts = 5", "`direction`, `burst`"),
        (
            "0.1, burst = 5",
            "0.9, burst = 5",
            "p.toml:16: setting \"faults\": bursts of 5 cannot lose 0.9",
        ),
        ("0.1, burst = 5", "1.0, burst = 5", "never ends"),
        (
            "\"network\"",
            "\"switch\"",
            "p.toml:17: place = \"switch\": unknown value `switch`",
        ),
    ] {
        let error = parse(&PLAN.replace(old, new)).expect_err(new);
        assert!(error.contains(expected), "{new}: {error}");
    }

    assert!(
        parse(&PLAN.replace("0.1, burst = 5", "0.8, burst = 4")).is_ok(),
        "the limit itself is possible"
    );
}

#[test]
fn only_the_backend_local_refuses_faults_in_the_network() {
    let plan = parse(PLAN).unwrap();
    for backend in [Backend::Docker, Backend::Netns, Backend::Sim] {
        plan.check_backend(Path::new("p.toml"), backend).unwrap();
    }
    let error = plan
        .check_backend(Path::new("p.toml"), Backend::Local)
        .unwrap_err()
        .to_string();
    assert!(
        error.contains("backend local") && error.contains("--backend docker, netns or sim"),
        "{error}"
    );
}

#[test]
fn the_network_of_a_setting_replaces_the_time_per_byte() {
    let text = "name = \"p\"\n[cluster]\nsizes = [4]\n[network]\ntime_per_byte = \"8ns\"\n[[setting]]\nname = \"a\"\n\
                [[setting]]\nname = \"b\"\nnetwork = {}\n[[setting]]\nname = \"c\"\n\
                network = { time_per_byte = \"1us\" }";
    let plan = parse(text).unwrap();
    assert_eq!(
        ["a", "b", "c"].map(|setting| plan.network_of(setting).time_per_byte.get().as_nanos()),
        [8, 0, 1_000]
    );
}

#[test]
fn parts_divide_the_runs() {
    let parts = ["1/3", "2/3", "3/3"].map(|text| text.parse::<Part>().unwrap());
    assert!((0..20).all(|index| parts.iter().filter(|part| part.takes(index)).count() == 1));
    assert!(parts[0].takes(0) && parts[2].takes(5));

    for (text, expected) in [
        ("0/3", "count from 1"),
        ("4/3", "no part 4 of 3"),
        ("1/0", "no part"),
        ("/4", "such as"),
    ] {
        assert!(text.parse::<Part>().unwrap_err().contains(expected), "{text}");
    }
}

#[test]
fn the_manifest_stores_the_plan_and_its_part() {
    let plan = parse(PLAN).unwrap();
    let build = Build { commit: "c".to_owned(), ..Build::default() };
    let manifest = describe("r".to_owned(), &plan, Backend::Netns, build, SystemTime::UNIX_EPOCH);
    let header = Manifest { part: Part::new(2, 4), ..manifest };

    let folder = tempfile::tempdir().unwrap();
    let log = folder.path().join("log");
    Writer::create(&log, &header).unwrap();

    let stored_header = gossip_records::read::manifest_of(&log).unwrap();
    assert_eq!(stored_header, header);
    // Part 2 of 4 takes every fourth of the six runs, beginning with the second.
    assert_eq!(
        stored_header.runs().iter().map(|run| run.index).collect::<Vec<_>>(),
        [1, 5]
    );
}

#[test]
fn faults_of_the_links_reach_an_application_unless_the_plan_places_them_at_the_node() {
    let setting = |keys: &str| format!("[[setting]]\nname = 'a'\nfault = [{{ {keys} }}]");
    let loss = setting("loss = { probability = 0.1 }");

    for (rest, place) in [
        (String::new(), Place::Node),
        (loss.clone(), Place::Network),
        ("[sweep]\nloss = [0, 0.1]".to_owned(), Place::Network),
        (format!("place = 'node'\n{loss}"), Place::Node),
        (setting("loss = { probability = 0.1 }, place = 'node'"), Place::Node),
        (setting("crash = {}, nodes = { random = 1 }"), Place::Node),
    ] {
        let text = format!("name = 'p'\napplication = ['worker']\ncluster.sizes = [4]\n{rest}");
        let plan = Plan::parse("plan.toml", &text).unwrap();

        assert_eq!(plan.place, place, "{rest}");
        assert_eq!(plan.obstacle_on(Backend::Netns), None, "{rest}");
        let names_remedy = plan
            .obstacle_on(Backend::Local)
            .map(|why| why.contains("place = \"node\""));
        assert_eq!(names_remedy, (place == Place::Network).then_some(true), "{rest}");
    }
}

//! Tests that the inputs which real nodes have recorded replay to the datagrams that those nodes sent.

use gossip_core::recording::Reader;
use gossip_sim::inputs::recordings;
use gossip_sim::inputs::replay::{End, play};

use super::*;

/// A plan with constant loss and two runs. The node n004 is killed in the first run, and restarted for the second.
const LOSSY_PLAN: &str = "name = \"lossy\"\n[cluster]\nsizes = [8]\n[protocol]\npreset = \"local\"\n\
                          [record]\ninputs = true\n\
                          [events]\ncount = 3\nquiet = \"300ms\"\nlimit = \"20s\"\nidle = \"200ms\"\n\
                          [[setting]]\nname = \"crash\"\n[[setting.fault]]\nloss = { probability = 0.2 }\n\
                          [[setting.fault]]\ncrash = {}\nnodes = { named = [\"n004\"] }\nat = \"1s\"\n\
                          [[setting]]\nname = \"loss\"\n[[setting.fault]]\nloss = { probability = 0.2 }\n";

/// Replays the recorded inputs of every life, and compares the datagrams with the recorded ones. Returns how each
/// recording ends, by file name.
pub(crate) fn replay_recordings(fixture: &ExperimentFixture) -> BTreeMap<String, End> {
    let files = recordings(&fixture.folder.path().join("out/latest")).expect("there are recordings");
    let play = |path: &PathBuf| {
        let bytes = fs::read(path).expect("it can be read");
        let (birth, recording) = Reader::new(&bytes).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        // The replay needs no encryption keys, and nothing watches its steps.
        let played = play(&birth, recording, &[], &mut ()).expect("it is whole");
        assert!(
            played.datagrams > 5 && played.sent > 5 && played.events > 5,
            "{played:?}"
        );
        (
            path.file_name().expect("a file").to_string_lossy().into_owned(),
            played.end,
        )
    };
    files.iter().map(play).collect()
}

/// Returns what `replay_recordings` yields for `count` nodes that each ran once and exited regularly. A recording is
/// named after its node and the number of the life.
pub(crate) fn regular_ends(count: usize) -> BTreeMap<String, End> {
    (1..=count)
        .map(|number| (format!("n{number:03}.1.rec"), End::Regular))
        .collect()
}

#[test]
fn what_the_nodes_of_a_lossy_cluster_were_given_replays_to_the_same_datagrams() {
    let fixture = ExperimentFixture::new("rec", LOSSY_PLAN);
    let output = fixture.master("local").output().expect("it starts");
    assert!(output.status.success(), "{}", output_text(&output));

    let mut expected = regular_ends(8);
    // This node was killed, and started again for the second run. Its first recording ends abruptly, but leaves no
    // unreadable bytes.
    expected.insert("n004.1.rec".to_owned(), End::CutOff { rest: 0 });
    expected.insert("n004.2.rec".to_owned(), End::Regular);
    assert_eq!(replay_recordings(&fixture), expected);
}

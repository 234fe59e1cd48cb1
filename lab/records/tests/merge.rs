//! Tests merging the results of a plan whose runs were split into parts (`--part`) and run on real nodes. The
//! simulator's own tests cover merging simulated parts.

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use gossip_plan::{Backend, Plan};
use gossip_records::circumstances::{Build, describe};
use gossip_records::folder::RECORDS;
use gossip_records::manifest::Manifest;
use gossip_records::read::{manifest_of, read};
use gossip_records::record::{Line, MASTER, Record, RecordBody};
use gossip_records::sweep::{create_folder, merge};
use gossip_records::write::Writer;

const PLAN: &str = "name = \"p\"\nrepeat = 5\n[cluster]\nsizes = [2]\n";
const SECOND_NS: u64 = 1_000_000_000;

/// Writes the result of the part `part`, such as "1/3", into a new folder in `out`, and returns that folder. Its
/// timestamps begin at `uptime` seconds, and in each run a node stops 2 s after its start. `edit` may change the
/// manifest.
fn write_part(out: &Path, part: &str, uptime: u64, edit: impl Fn(&mut Manifest)) -> PathBuf {
    let plan = Plan::parse("p", PLAN).unwrap();
    let build = Build { commit: "abc".to_owned(), ..Build::default() };
    let manifest = describe(String::new(), &plan, Backend::Local, build, SystemTime::UNIX_EPOCH);
    let mut header = Manifest { part: Some(part.parse().unwrap()), ..manifest };
    edit(&mut header);

    let folder = create_folder(out, &mut header, PLAN, SystemTime::UNIX_EPOCH).unwrap();
    let mut log = Writer::create(&folder.join(RECORDS), &header).unwrap();

    for (run, start) in header.runs().into_iter().zip((uptime..).step_by(3)) {
        // The node's records count from 0 again in each run.
        log.restart("n001");
        let added = RecordBody::NodeAdded {
            name: "n001".to_owned(),
            addr: "10.0.0.1:1".parse().unwrap(),
        };
        let ended = RecordBody::RunEnded { complete: true };
        for (node, seconds_after_start, what) in [
            (MASTER, 0, added),
            (MASTER, 1, ended),
            ("n001", 2, RecordBody::NodeStopped),
        ] {
            let record = Record {
                number: log.next(node),
                at_ns: (start + seconds_after_start) * SECOND_NS,
                what,
            };
            log.write(&Line { run: run.index, node: node.to_owned(), record })
                .unwrap();
        }
    }

    log.flush().unwrap();
    folder
}

#[test]
fn real_runs_come_in_order_without_overlap_and_keep_their_own_times() {
    let out = tempfile::tempdir().unwrap();
    let parts =
        [("3/3", 7), ("1/3", 500), ("2/3", 500)].map(|(name, uptime)| write_part(out.path(), name, uptime, |_| ()));
    // `latest` is a link to one of the parts, which must not count as a second copy of that part.
    let merged = merge(&[&parts[..], &[out.path().join("latest")]].concat(), out.path()).unwrap();

    assert_eq!(std::fs::read_to_string(merged.join("plan.toml")).unwrap(), PLAN);
    // The merged result is no longer a part. Only simulated results have a `trace_hash`.
    let header = manifest_of(&merged.join(RECORDS)).unwrap();
    assert_eq!((header.part, header.runs().len(), header.trace_hash), (None, 5, None));

    let lines = read(&merged.join(RECORDS)).unwrap().lines;
    assert_eq!(lines.len(), 15);
    assert!(lines.is_sorted_by_key(|line| line.record.at_ns));
    for (index, run) in (0..).zip(lines.chunks(3)) {
        let offsets: Vec<_> = run
            .iter()
            .map(|line| (line.run, line.record.at_ns - run[0].record.at_ns))
            .collect();
        assert_eq!(offsets, [(index, 0), (index, SECOND_NS), (index, 2 * SECOND_NS)]);
    }
    assert!(
        lines
            .iter()
            .filter(|line| line.node == MASTER)
            .map(|line| line.record.number)
            .eq(0..10)
    );
}

#[test]
fn a_run_from_another_machine_has_a_warning() {
    let out = tempfile::tempdir().unwrap();
    let other = write_part(out.path(), "2/2", 1, |header| header.machine.cores += 1);
    let merged = merge(&[write_part(out.path(), "1/2", 1, |_| ()), other], out.path()).unwrap();

    let lines = read(&merged.join(RECORDS)).unwrap().lines;
    let warned = lines
        .iter()
        .filter(|line| matches!(line.record.what, RecordBody::Warning { .. }));
    assert!(warned.map(|line| line.run).eq([1, 3]));
}

#[test]
fn every_problem_is_named_and_nothing_is_written() {
    let out = tempfile::tempdir().unwrap();
    let unedited_part = |name| write_part(out.path(), name, 1, |_| ());

    // This part is cut off before the end of its run.
    let cut = unedited_part("2/9");
    let text = std::fs::read_to_string(cut.join(RECORDS)).unwrap();
    std::fs::write(cut.join(RECORDS), &text[..text.find("run_ended").unwrap()]).unwrap();

    let parts = [
        write_part(out.path(), "3/9", 1, |header| header.seed = 8),
        write_part(out.path(), "5/9", 1, |header| header.commit = "def".to_owned()),
        write_part(out.path(), "6/9", 1, |header| header.plan.events.count = 3),
        write_part(out.path(), "1/9", 1, |header| header.part = None),
        unedited_part("1/9"),
        unedited_part("1/9"),
        unedited_part("4/9"),
        unedited_part("8/9"),
        unedited_part("1/2"),
        cut,
    ];

    let merged = out.path().join("merged");
    let error = merge(&parts, &merged).unwrap_err().to_string();
    for problem in [
        "seed 8 instead of 1",
        "commit def instead of abc",
        "another plan (events.count = 3 instead of 20)",
        "is a whole result",
        "2 parts instead of 9",
        "part 1/9 is there twice",
        "missing parts: 3,5-7,9 of 9",
        "part 2/9 is unfinished, 0 of its 1 runs",
    ] {
        assert!(error.contains(problem), "{problem}: {error}");
    }

    assert!(!merged.exists());
    assert!(merge(&[], &merged).is_err());
}

//! Files of latencies as researchers have them.

use event_log::plan::Plan;
use event_log::plan::network::{Latency, Network};

fn load(bytes: &[u8], keys: &str) -> Result<Network, String> {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("times"), bytes).unwrap();
    let plan = format!("name = \"p\"\n[cluster]\nsizes = [4]\n[network]\nlatency = {{ file = \"times\"{keys} }}\n");
    std::fs::write(folder.path().join("plan.toml"), plan).unwrap();
    let plan = Plan::load(&folder.path().join("plan.toml")).map_err(|error| error.to_string())?;
    Ok(plan.network.unwrap())
}

/// Returns the times in microseconds, a matrix row by row.
fn micros(text: &str, keys: &str) -> Vec<u128> {
    match load(text.as_bytes(), keys).unwrap_or_else(|error| panic!("{text}: {error}")).latency {
        Latency::Table(times) => times.iter().map(|time| time.get().as_micros()).collect(),
        Latency::Regions(regions) => {
            let constant = |cell: &Latency| if let Latency::Constant(time) = cell { time.get().as_micros() } else { 0 };
            regions.between.iter().flatten().map(constant).collect()
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_list_takes_its_unit_from_the_key_the_heading_or_the_line() {
    for (text, keys) in [
        ("34\n123.5\n", ", unit = \"ms\""),
        ("\u{feff}\"123,5\"\r\n34\r\n\r\n", ", unit = \"ms\""),
        ("latency_us\n34000\n123500\n", ""),
        ("Measured in May\n\nlatency\n[ms]\n34\n123.5\n", ""),
        ("RTT (ms)\n68\n247\n", ""),
        ("68 ms\n0.247s\n", ", round_trip = true"),
        ("34000000\n123ms 500us\n", ""),
    ] {
        assert_eq!(micros(text, keys), [34_000, 123_500], "{text}");
    }
}

#[test]
fn times_below_a_microsecond_are_read_with_a_warning() {
    let warning = load(b"34\n123\n", "").unwrap().warning().unwrap();
    assert!(warning.contains("123ns") && warning.contains("unit = \"ms\""), "{warning}");
    assert_eq!(load(b"34\n123\n", ", unit = \"us\"").unwrap().warning(), None);
}

#[test]
fn every_form_of_a_matrix_gives_the_same_regions() {
    let keys = ", unit = \"ms\", round_trip = true";
    for (text, keys) in [
        (",Dallas,London,Tokyo\nDallas,,111,140\nLondon,111,,231\nTokyo,140,231,\n", keys),
        ("Region,Dallas,London,Tokyo\nDallas,0,111,140\nLondon,,0,231\nTokyo,,,0\n", keys),
        ("Region,Dallas,London,Tokyo\nDallas\nLondon,111\nTokyo,140,231\nMeasured in May\n", keys),
        (
            ",Dallas,London,Tokyo,Mean,Remarks\nDallas,,111,140,125,ok\nLondon,111,,231,171,\nTotal,111,111,371,,\n",
            keys,
        ),
        ("| Mean (ms) | A | B | C |\n| --- | :-: |\n| **A** | | 111 | 140 |\n| **B** | | | 231 |\nA caption\n", keys),
        ("Region,London,Tokyo\nDallas,111,140\nLondon,,231\n", keys),
        ("Region,Dallas,London\nLondon,111,\nTokyo,140,231\n", keys),
        ("RTT (ms),Dallas,London,Tokyo\ntokyo,140,231,-\nDALLAS,n/a,111,140\nLondon,111,—,231\n", ""),
        ("One-way times, in ms\n;Dallas;London;Tokyo\nDallas;;55,5;70\nLondon;;;115,5\n", ""),
        ("from\tDallas [ms]\tLondon [ms]\tTokyo [ms]\nDallas\t\t55.5\t70\nLondon\t\t\t115.5\n", ", round_trip = false"),
        ("# round trips\n| | us | eu | ap |\n|-|-|-|-|\n| us | | 111 ms | 0.14 s |\n| eu | | | 231ms |\n", ""),
        (",\"Dallas, TX\",London,Tokyo\r\n\"Dallas, TX\",,111,140\r\nLondon,,,231\r\n,,,\r\n", keys),
    ] {
        let expected = [1_000, 55_500, 70_000, 55_500, 1_000, 115_500, 70_000, 115_500, 1_000];
        assert_eq!(micros(text, keys), expected, "{text}");
    }
}

#[test]
fn directions_and_the_diagonal_keep_their_own_times() {
    let keys = ", unit = \"ms\", round_trip = false, within = \"200us\"";
    assert_eq!(micros(",a,b\na,3,10\nb,20,\n", keys), [3_000, 10_000, 20_000, 200]);
}

#[test]
fn what_cannot_be_read_is_refused_with_its_place_and_a_remedy() {
    let keys = ", unit = \"ms\", round_trip = true";
    for (text, keys, part) in [
        (",a,b\na,,10\nb,10,\n", ", round_trip = true", "times:2: from a to b: 10 has no unit"),
        (",a,b\na,,10\nb,10,\n", ", unit = \"ms\"", "add round_trip = true"),
        ("RTT (us),a,b\na,,10\nb,10,\n", keys, "times:1: the unit in \"RTT (us)\" contradicts"),
        ("RTT (ms),a,b\na,,10\nb,10,\n", ", round_trip = false", "\"RTT (ms)\" contradicts `round_trip`"),
        (",a,b,c\na,,10,\nb,,,5\n", keys, "no time between a and c"),
        (",a,b\na,,10\n\nb,-3,\n", keys, "times:4: from b to a"),
        (",a,b\na,,inf\nb,3,\n", keys, "times:2: from a to b"),
        (",a,b\na,,1e30\nb,3,\n", keys, "longer than one day"),
        (",a,b\na,,10\na,10,\n", keys, "times:3: \"a\" names two rows"),
        (",a,b\nc,,10\nd,10,\n", keys, "no column is called \"c\""),
        (",a,b\na,,10\nb,10,\nall,10,10\n", keys, "times:4: no column is called \"all\""),
        ("time,host\n5,7\n6,7\n", keys, "only one column"),
        ("latency\nn/a\n5\n7\n", keys, "times:2:"),
        ("about 3\n5\n7\n", keys, "times:1:"),
        ("NaN\n5\n7\n", keys, "times:1:"),
        ("0,10,20\n10,0,5\n20,5,0\n", keys, "must name the regions"),
        ("0.5\n0.7\n", "", "times:1: 0.5 has no unit"),
        ("5\n7\n", ", unit = \"min\"", "`ms`"),
        ("5\n7\n", ", units = \"ms\"", "`round_trip`"),
        ("5\n7\n", ", within = \"1ms\"", "belongs to a matrix"),
    ] {
        let error = load(text.as_bytes(), keys).expect_err(text);
        assert!(error.contains(part), "{text}: {error}");
    }
}

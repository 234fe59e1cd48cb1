//! Tests the library functions of the regression gate with the shipped plan `experiments/gate.toml`.

use gossip_plan::Plan;
use gossip_sim::gate::{Measurement, Table, compare};
use gossip_sim::run::Show;

const PLAN: &str = include_str!("../../../experiments/gate.toml");

/// Measures the shipped plan with this fan-out, given as a TOML value. Only 50 nodes and the settings before `outages`
/// are simulated.
fn measure_with_fanout(fanout: &str) -> Table {
    let losses = PLAN
        .split("[[setting]]\nname = \"outages\"")
        .next()
        .expect("a first part");
    let text = losses
        .replace("sizes = [50, 150]", "sizes = [50]")
        .replace("\"logarithmic\"", fanout);
    let seeds = hearsay_testing::size(2, 4);
    let threads = 2;

    let plan = Plan::parse("gate.toml", &text).expect("a valid plan");
    Measurement::of(&plan, seeds, threads, Show::No).expect("it runs").table
}

#[test]
fn the_same_settings_pass_and_a_smaller_fanout_fails_in_every_cell() {
    let stored = measure_with_fanout("\"logarithmic\"");
    let read = Table::read(stored.to_csv().as_bytes()).expect("a table");
    assert_eq!(read, stored);

    assert_eq!(
        compare(&read.cells, &measure_with_fanout("\"logarithmic\"").cells),
        Vec::<String>::new()
    );

    let worse = compare(&read.cells, &measure_with_fanout("2").cells);
    let slower = worse.iter().filter(|text| text.contains("half know")).count();
    assert_eq!(slower, stored.cells.len(), "{worse:#?}");
}

//! Draws the three figures of `docs/lab/findings.md` from the CSV tables in `experiments/answer/`. This is the
//! command `gossip-analysis answer`.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow, bail};

use crate::curves::Curve;
use crate::input::{self, CsvRow};
use crate::plot::Titles;
use crate::plot::answer::{self, StrategyPoint};
use crate::stats::Interval;

/// Reads `containers.csv`, `rounds.csv` and `cost.csv` in `folder`, and writes `informed.svg`, `rounds.svg` and
/// `cost.svg` into `out`. Returns their paths. Nothing is written unless all tables are valid.
///
/// # Errors
/// Returns a message that describes the problem, with its file and line.
pub(crate) fn write(folder: &Path, out: &Path, titles: Titles) -> anyhow::Result<Vec<PathBuf>> {
    let containers = read_container_curves(&folder.join("containers.csv"))?;
    let path = folder.join("rounds.csv");
    let rounds = parse_rounds(&path.display().to_string(), &input::read_file(&path)?)?;
    let columns = ["strategy", "loss", "datagrams", "all_know_ms", "low_ms", "high_ms"];
    let cost = input::read_table(&folder.join("cost.csv"), &columns, |row| {
        parse_point(row, ["datagrams", "all_know_ms", "low_ms", "high_ms"])
    })?;

    fs::create_dir_all(out).with_context(|| out.display().to_string())?;
    let mut paths = Vec::new();
    for figure in [
        answer::informed_figure(&containers),
        answer::rounds_figure(&rounds),
        answer::cost_figure(&cost),
    ] {
        let figure = figure?;
        let path = out.join(format!("{}.svg", figure.name));
        fs::write(&path, &figure.with_titles(titles).svg).with_context(|| path.display().to_string())?;
        paths.push(path);
    }

    Ok(paths)
}

/// Parses `contents` as the table of rounds against the number of nodes. `file` names the table in error messages.
pub(crate) fn parse_rounds(file: &str, contents: &[u8]) -> anyhow::Result<Vec<StrategyPoint>> {
    input::parse_table(
        file,
        contents,
        &["strategy", "loss", "nodes", "rounds", "low", "high"],
        |row| {
            let point = parse_point(row, ["nodes", "rounds", "low", "high"])?;
            if point.x < 2.0 {
                Err(anyhow!("nodes = {}: a cluster has at least 2", point.x))
            } else {
                Ok(point)
            }
        },
    )
}

/// Reads one point of a figure from `row`. The array names the columns that hold its coordinates and the two ends of
/// its interval.
fn parse_point(row: &CsvRow<'_>, [x, y, low, high]: [&str; 4]) -> anyhow::Result<StrategyPoint> {
    let loss = row.parse_finite("loss")?;
    if loss > 1.0 {
        bail!("loss = {loss} is not a probability (0 to 1)");
    }

    let interval = Interval {
        low: row.parse_finite(low)?,
        high: row.parse_finite(high)?,
    };
    Ok(StrategyPoint {
        strategy: row.text("strategy").to_owned(),
        loss,
        x: row.parse_finite(x)?,
        y: row.parse_finite(y)?,
        interval,
    })
}

/// Reads a table in the format of a result's `curves.csv`. Returns the spread curves of the table's first setting, by
/// cluster size.
fn read_container_curves(path: &Path) -> anyhow::Result<BTreeMap<u32, Vec<Curve>>> {
    // The times of receipt in milliseconds, by cluster size, run and event.
    let mut events: BTreeMap<(u32, u32, u32), Vec<f64>> = BTreeMap::new();
    let mut first_setting = None;
    input::read_table(path, &["run", "size", "setting", "event", "time_s"], |row| {
        let setting = row.text("setting");
        let wanted_setting = first_setting.get_or_insert_with(|| setting.to_owned());
        if *wanted_setting == setting {
            let event = (
                row.parse_integer("size")?,
                row.parse_integer("run")?,
                row.parse_integer("event")?,
            );
            events.entry(event).or_default().push(row.parse_finite("time_s")? * 1e3);
        }
        Ok(())
    })?;

    let mut curves_by_size: BTreeMap<u32, Vec<Curve>> = BTreeMap::new();
    for ((size, _, event), mut reached_ms) in events {
        reached_ms.sort_unstable_by(f64::total_cmp);
        // This is the number of nodes that the event had to reach. `all_ms`, which would also have the receipts of
        // other nodes, stays empty.
        let expected = reached_ms.len().max(size as usize);
        curves_by_size
            .entry(size)
            .or_default()
            .push(Curve { event, expected, reached_ms, all_ms: Vec::new() });
    }

    Ok(curves_by_size)
}

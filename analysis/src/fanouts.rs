//! Reads the times of simulated clusters with constant and growing fan-outs, which a report draws beside the measured
//! times. They are in the file `simulated-fanouts.csv`, which `gossip-sim fanouts` writes into a result folder.

use std::path::Path;

use anyhow::{anyhow, bail};

use crate::estimate::Estimate;
use crate::input;

/// Name of the file in a result folder.
const FILE_NAME: &str = "simulated-fanouts.csv";

/// The name of the fan-out that grows with the number of nodes.
pub(crate) const GROWING: &str = "growing";

/// The simulated clusters of one size with one fan-out.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct SimulatedFanout {
    /// The fan-out as a plan states it, such as `2` or `growing`.
    pub fanout: String,
    pub size: u32,
    /// The calls that a node makes in a round.
    pub calls: u32,
    /// Each cluster's median time until all nodes knew an event, in milliseconds.
    pub clusters: Vec<f64>,
}

impl SimulatedFanout {
    /// Returns the mean of the clusters' times, in milliseconds.
    pub(crate) fn all_know_ms(&self) -> Estimate {
        Estimate::mean_of(&self.clusters).expect("a row of the file has made this entry")
    }
}

/// Reads the file in `folder`. The list is empty if the result has no such file.
///
/// # Errors
/// Returns a warning for the report, with the problem and its remedy.
pub(crate) fn read(folder: &Path) -> anyhow::Result<Vec<SimulatedFanout>> {
    let path = folder.join(FILE_NAME);
    if !path.exists() {
        return Ok(Vec::new());
    }

    let rows = input::read_table(&path, &["fanout", "size", "calls", "all_know_ms"], |row| {
        let size = row.parse_integer("size")?;
        if size < 2 {
            bail!("size = {size}: a cluster has at least 2 nodes");
        }

        Ok(SimulatedFanout {
            fanout: row.text("fanout").to_owned(),
            size,
            calls: row.parse_integer("calls")?,
            clusters: vec![row.parse_non_negative("all_know_ms")?],
        })
    });
    let rows = rows.map_err(|error| anyhow!("{error:#}. Write the file again with gossip-sim fanouts."))?;

    let mut merged: Vec<SimulatedFanout> = Vec::new();
    for row in rows {
        let earlier = merged
            .iter_mut()
            .find(|earlier| earlier.fanout == row.fanout && earlier.size == row.size);
        match earlier {
            Some(earlier) => earlier.clusters.extend(row.clusters),
            None => merged.push(row),
        }
    }
    Ok(merged)
}

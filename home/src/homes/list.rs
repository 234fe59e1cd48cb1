//! Prints the list of a provider's homes for `hearsay-home homes`.

use anyhow::Result;
use serde_json::Value;

use crate::client::output::{format_age, format_table, print, print_json};
use crate::client::printable;
use crate::clock;

const COLUMNS: [&str; 10] = [
    "NAME", "REGION", "STATE", "CONTACT", "VERSION", "RATE", "BACKLOG", "READINGS", "SIZE", "NOTE",
];

#[derive(Clone, Copy, clap::ValueEnum)]
pub(super) enum SortColumn {
    Name,
    Contact,
    Rate,
    Backlog,
    Size,
}

impl SortColumn {
    /// Returns the sort key of a home. Homes with a higher rank come first, and equal ranks keep the provider's order.
    fn rank(self, home: &Value) -> f64 {
        let rank = match self {
            Self::Name => None,
            Self::Contact => home["last_contact"].as_f64().map(|at| -at),
            Self::Rate => home["rate"].as_f64(),
            Self::Backlog => home["backlog"].as_f64(),
            Self::Size => home["size"]["readings"].as_f64(),
        };
        rank.unwrap_or(f64::MIN)
    }
}

/// Sorts the provider's list of homes, and prints it as a table or as JSON.
pub(super) fn print_homes(homes: Value, order: Option<SortColumn>, json: bool) -> Result<()> {
    let Value::Array(mut homes) = homes else {
        return Err(super::unexpected_response());
    };
    let order = order.unwrap_or(SortColumn::Name);
    homes.sort_by(|one, other| order.rank(other).total_cmp(&order.rank(one)));

    if json {
        return print_json(&homes.into());
    }
    if homes.is_empty() {
        super::print_notice("No homes. Create one with: hearsay-home homes add NAME");
        return Ok(());
    }

    let mut rows = vec![COLUMNS.map(str::to_owned)];
    let now = clock::now().wall;
    rows.extend(homes.iter().map(|home| home_row(home, now)));
    print(&format_table(&rows)).map(drop)
}

fn home_row(home: &Value, now: i64) -> [String; 10] {
    let text = |field: &str| home[field].as_str().map(str::to_owned);
    let state = match home["connected"].as_bool() {
        _ if home["deleting"] == true => "deleting",
        _ if home["suspended"] == true => "suspended",
        Some(true) => "connected",
        Some(false) => "offline",
        None => "unknown",
    };
    let note = text("moving_to")
        .map(|region| format!("moving to {region}"))
        .or_else(|| text("held"));

    let cells = [
        text("name"),
        text("region"),
        Some(state.to_owned()),
        home["last_contact"]
            .as_i64()
            .map(|at| format_age(now.saturating_sub(at))),
        text("version"),
        home["rate"].as_f64().map(|rate| format!("{rate:.1}/s")),
        home["backlog"].as_i64().map(|count| count.to_string()),
        home["size"]["readings"].as_i64().map(|count| count.to_string()),
        home["size"]["bytes"].as_f64().map(format_bytes),
        Some(note.unwrap_or_default()),
    ];
    cells.map(|cell| printable(cell.as_deref().unwrap_or("-")))
}

/// Formats a number of bytes with a decimal unit.
fn format_bytes(count: f64) -> String {
    let unit = [(1e9, "GB"), (1e6, "MB"), (1e3, "kB")]
        .into_iter()
        .find(|&(size, _)| count >= size);
    unit.map_or_else(
        || format!("{count} B"),
        |(size, unit)| format!("{:.1} {unit}", count / size),
    )
}

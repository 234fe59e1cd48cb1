//! Describes the forms of a [`Latency`](super::Latency) for the JSON Schema, because its reader is not derived.

#![expect(dead_code, reason = "only the schemas of these types are used")]

use netem::spec::Span;
use schemars::{JsonSchema, schema_for};

use super::options::{GapPolicy, NameOrNumber, SiteSelection};
use super::scale::TimeUnit;
use super::{LATENCY_KEYS, Lognormal, Regions, Uniform};

#[derive(JsonSchema)]
#[schemars(untagged, inline)]
pub(super) enum LatencyForm {
    Time(Span),
    Table(Box<LatencyTable>),
}

/// A distribution of one-way times. It has exactly one of `constant`, `uniform`, `lognormal`, `table`, `regions` and
/// `file`. The other keys say how to read a `file`.
#[derive(JsonSchema)]
#[schemars(deny_unknown_fields)]
pub(super) struct LatencyTable {
    /// All datagrams take this time.
    constant: Option<Span>,
    /// The times are uniform between two limits.
    uniform: Option<Uniform>,
    /// The times are log-normal: most datagrams are quick, and some are very late.
    lognormal: Option<Lognormal>,
    /// Two or more quantiles at equal distances, from the least time to the greatest, such as
    /// `["50us", "80us", "3ms"]`. The times between them are interpolated.
    #[schemars(length(min = 2))]
    table: Option<Vec<Span>>,
    /// The time depends on the regions of the two nodes.
    regions: Option<Regions>,
    /// The path of a file, from the plan's folder. A list of times becomes a distribution. A matrix, a table of pairs,
    /// nested JSON or a graph gives the times between up to 1,000 sites. The times are copied into the result.
    file: Option<String>,
    /// The unit of the numbers that have none. It is needed unless the file states it, as in `Latency (ms)`.
    unit: Option<TimeUnit>,
    /// If true, the times are round trips, and are halved. For a matrix, pairs and JSON, it is needed unless a heading
    /// has `RTT`, `round-trip`, `ping` or `one-way`. The times of a graph are one-way by default.
    round_trip: Option<bool>,
    /// The column with the times, by name or by number from 1. In a graph it is an attribute of the edges, or
    /// `"coordinates"` for the time of light in a fibre. In JSON it is a part of each time, such as `"p50"`. For pairs,
    /// the default is a column with `avg` or `mean` in its name, then `median`, then `rtt`, `latency`, `ping` or
    /// `delay`.
    column: Option<NameOrNumber>,
    /// The one-way time within a site, where the file has none. The default is 1 ms, or the file's shortest time above
    /// 0 if that is less.
    within: Option<Span>,
    /// The sites to use: `100` takes the first hundred, and `["Tokyo", "London"]` takes these two, in this order. Sites
    /// without names are numbered from 0. The default is all of them.
    sites: Option<SiteSelection>,
    /// The treatment of two sites that have no time in either direction. By default, such a file is refused.
    gaps: Option<GapPolicy>,
    /// If true, the rows are the edges of a graph, and not measured pairs. Datagrams then take the shortest path. GML,
    /// GraphML, NetworkX's attributes in braces, KONECT and Matrix Market are graphs without this key.
    graph: Option<bool>,
    /// With `false`, the losses of a graph's edges are disregarded. Otherwise a graph with losses is refused.
    #[schemars(extend("enum" = [false]))]
    loss: Option<bool>,
}

#[test]
fn the_reference_has_the_keys_that_the_reader_of_a_latency_knows() {
    let schema = schema_for!(LatencyTable).to_value();
    let described = Vec::from_iter(schema["properties"].as_object().unwrap().keys());

    let mut known = LATENCY_KEYS;
    known.sort_unstable();
    assert_eq!(described, known);
}

//! Derives the latencies of a network from a graph. Its nodes are the sites, and the time between two sites is that of
//! the shortest path. A path may lead through nodes that the plan does not select as sites.

use std::collections::BTreeMap;

use netem::spec::{Probability, Span};
use petgraph::algo::dijkstra;
use petgraph::graph::{DiGraph, NodeIndex};

use super::REGIONS_MAX;
use super::options::{FileOptions, NameOrNumber, SiteSelection, quote_first_few};
use super::scale::TimeScale;
use super::sites::{SiteMeasurements, too_many_sites};
use super::source::{Diagnostic, ParsedLatencies};
use crate::graph::{DelayRequest, EdgeDelays, ExtraCells, Graph, GraphFormat, counted};
use crate::sheet::name_key;

/// The maximum product of the numbers of sites and edges. The search from each site visits every edge.
const SITES_TIMES_EDGES_MAX: usize = 100_000_000;

/// The advice in the warning about ignored attributes of the edges.
const ATTRIBUTE_ADVICE: &str = ". Only times are taken from this graph, and `column` chooses their attribute";

/// The time in nanoseconds from each site to each site, if there is a path.
type PathTimes = Vec<Vec<Option<u64>>>;

/// Reads a graph, and returns the times between its sites.
pub(super) fn read(text: &str, format: GraphFormat, options: &FileOptions) -> Result<ParsedLatencies, Diagnostic> {
    let mut measurements = SiteMeasurements::new(options)?;
    let mut graph = Graph::parse(text, format, ExtraCells::Attributes)?;
    let delays = take_delays(&mut graph, options)?;
    if !options.ignores_losses {
        refuse_losses(&mut graph)?;
    }
    let sites = select_sites(&graph, options)?;

    let times = shortest_paths(&graph, &delays.times, &sites);
    check_connected(&mut graph, &sites, &times, options)?;

    let names = sites.iter().map(|&node| site_name(&graph, node).to_owned());
    measurements.replace_with_matrix(names.collect(), &times);
    // The delays of the edges are one-way times by now.
    let parsed = measurements.build(TimeScale { unit: None, round_trip: Some(false) })?;

    let summary = format!(
        "{} and {}, with times from {}: {}",
        counted(graph.nodes.len(), "node"),
        counted(graph.edges.len(), "edge"),
        delays.origin,
        parsed.summary
    );
    let mut warnings = graph.into_warnings(ATTRIBUTE_ADVICE);
    warnings.extend(parsed.warnings);
    Ok(ParsedLatencies { latency: parsed.latency, summary, warnings })
}

/// Takes the delays from an attribute of the edges, or else from the coordinates of the nodes.
fn take_delays(graph: &mut Graph, options: &FileOptions) -> Result<EdgeDelays, Diagnostic> {
    let request = DelayRequest {
        choice: options.column.as_ref(),
        key: "column",
        scale: options.scale,
    };
    let delays = match graph.take_delays(&request)? {
        Some(delays) => Some(delays),
        None => graph.take_delays_from_coordinates()?,
    };
    let Some(delays) = delays else {
        let message = "the edges have no latency or delay, and the nodes no latitude and longitude. If another \
                       attribute has the times, name it beside the file's name, as in column = \"weight\" or \
                       column = 3, with unit = \"ms\"";
        return Err((None, message.to_owned()));
    };

    graph.warn_of_missing_delays(&delays);
    Ok(delays)
}

/// Refuses a graph whose edges lose datagrams, because a network has only one loss for all pairs of sites.
fn refuse_losses(graph: &mut Graph) -> Result<(), Diagnostic> {
    let losses = graph.take_losses(None)?;
    let is_lossy = |loss: &Option<Probability>| loss.is_some_and(|loss| loss.value() > 0.0);
    let Some(index) = losses.iter().position(is_lossy) else {
        return Ok(());
    };

    let message = "this edge has a loss, and latencies cannot have one: use the file as the `topology`, or disregard \
                   its losses with loss = false beside the file's name";
    Err((Some(graph.edges[index].line), message.to_owned()))
}

/// Returns the indices of the nodes that the plan's key `sites` selects, in the order of the sites.
fn select_sites(graph: &Graph, options: &FileOptions) -> Result<Vec<usize>, Diagnostic> {
    let node_count = graph.nodes.len();
    let sites = match &options.sites {
        None if node_count > REGIONS_MAX => return Err(too_many_sites()),
        None => graph.node_order(),
        Some(SiteSelection::First(count)) if *count > node_count => {
            let message = format!("the file has {node_count} sites, not {count}: lower `sites`, or remove it");
            return Err((None, message));
        }
        Some(SiteSelection::First(count)) => graph.node_order()[..*count].to_vec(),
        Some(SiteSelection::Named(names)) => find_named_sites(graph, names).map_err(|message| (None, message))?,
    };

    let sites_max = SITES_TIMES_EDGES_MAX / graph.edges.len();
    if sites.len() > sites_max {
        let problem = format!("{} edges are too many for {} sites", graph.edges.len(), sites.len());
        let remedy = format!("select fewer beside the file's name, as in sites = {sites_max}");
        return Err((None, format!("{problem}: {remedy}")));
    }
    Ok(sites)
}

/// Finds nodes by their labels, or else by their ids. A number that the plan writes without quotes is always an id.
fn find_named_sites(graph: &Graph, names: &[NameOrNumber]) -> Result<Vec<usize>, String> {
    let mut by_label: BTreeMap<String, Vec<usize>> = BTreeMap::new();
    let mut by_id: BTreeMap<String, Vec<usize>> = BTreeMap::new();
    for (index, node) in graph.nodes.iter().enumerate() {
        by_id.entry(name_key(&node.id)).or_default().push(index);
        if let Some(label) = &node.label {
            by_label.entry(name_key(label)).or_default().push(index);
        }
    }

    let mut sites = Vec::new();
    for name in names {
        let key = name_key(&name.to_string());
        let labelled = by_label.get(&key).filter(|_| matches!(name, NameOrNumber::Text(_)));

        match labelled.or(by_id.get(&key)).map_or(&[][..], Vec::as_slice) {
            [] => {
                let known = (0..graph.nodes.len()).map(|node| site_name(graph, node).to_owned());
                let known = quote_first_few(&known.collect::<Vec<_>>());
                return Err(format!(
                    "the file has no site \"{name}\": correct `sites`. It has {known}"
                ));
            }
            [node] if sites.contains(node) => {
                return Err(format!("`sites` has {} twice: remove one", graph.describe_node(*node)));
            }
            [node] => sites.push(*node),
            [first, second, ..] => {
                return Err(format!(
                    "\"{name}\" may mean {} or {}: put the id into `sites`",
                    graph.describe_node(*first),
                    graph.describe_node(*second)
                ));
            }
        }
    }
    Ok(sites)
}

fn site_name(graph: &Graph, node: usize) -> &str {
    let node = &graph.nodes[node];
    node.label.as_deref().unwrap_or(&node.id)
}

/// Returns the times of the shortest paths. The time within a site is that of its edge to itself, if it has one.
fn shortest_paths(graph: &Graph, delays: &[Option<Span>], sites: &[usize]) -> PathTimes {
    let mut arcs = Vec::new();
    for (edge, delay) in graph.edges.iter().zip(delays) {
        let Some(delay) = delay else { continue };
        let nanoseconds = delay.get().as_nanos() as u64;

        arcs.push((edge.source, edge.target, nanoseconds));
        if !edge.is_directed {
            arcs.push((edge.target, edge.source, nanoseconds));
        }
    }
    // Sorting keeps the arcs of a node together in memory, and puts the shortest of parallel arcs first.
    arcs.sort_unstable();
    arcs.dedup_by_key(|&mut (source, target, _)| (source, target));

    let mut network = DiGraph::<(), u64>::with_capacity(graph.nodes.len(), arcs.len());
    for _ in &graph.nodes {
        network.add_node(());
    }
    for (source, target, nanoseconds) in arcs {
        network.add_edge(NodeIndex::new(source), NodeIndex::new(target), nanoseconds);
    }

    let times_from = |&site: &usize| {
        let start = NodeIndex::new(site);
        // A sum of whole nanoseconds is exact in an `f64` up to a hundred days, and cannot overflow beyond that.
        let distances = dijkstra(&network, start, None, |arc| *arc.weight() as f64);
        let within = network.find_edge(start, start).map(|arc| network[arc]);

        let time_to = |&other: &usize| {
            let distance = distances.get(&NodeIndex::new(other));
            if other == site {
                within
            } else {
                distance.map(|&time| time as u64)
            }
        };
        sites.iter().map(time_to).collect()
    };
    sites.iter().map(times_from).collect()
}

/// Refuses sites without a path between them, unless the plan sets `gaps`. Warns of sites with a path in only one
/// direction.
fn check_connected(
    graph: &mut Graph,
    sites: &[usize],
    times: &PathTimes,
    options: &FileOptions,
) -> Result<(), Diagnostic> {
    let pairs = (0..sites.len()).flat_map(|from| (0..sites.len()).map(move |to| (from, to)));
    let mut pathless = pairs.filter(|&(from, to)| from != to && times[from][to].is_none());
    let describe = |(from, to): (usize, usize)| {
        let [from, to] = [from, to].map(|site| graph.describe_node(sites[site]));
        format!("there is no path from {from} to {to}")
    };

    let separated = pathless.clone().find(|&(from, to)| times[to][from].is_none());
    let separated = separated.map(|pair| format!("the graph is not connected: {}", describe(pair)));
    if let (Some(problem), None) = (&separated, options.gaps) {
        let remedy = "Add an edge with a time, select connected `sites`, or keep the largest part with gaps = \"drop\"";
        return Err((None, format!("{problem}. {remedy}")));
    }

    let one_way = pathless.find(|&(from, to)| times[to][from].is_some());
    let one_way = one_way.map(|pair| format!("{}: such pairs get the time of the opposite direction", describe(pair)));

    let warnings = separated.into_iter().chain(one_way);
    graph.warnings.extend(warnings.map(|message| (None, message)));
    Ok(())
}

//! Collects the measured times between sites, and builds a complete latency matrix from them for the simulated network
//! of a plan.
//!
//! The readers `matrix` and `pairs` supply the measurements. The plan's key `sites` selects sites, and its key `gaps`
//! says what to do if two sites have no time between them.

use std::collections::BTreeMap;

use netem::spec::Span;

use super::options::{Gaps, Options, Rule, Selection, some};
use super::scale::{Scale, is_gap};
use super::source::{Contents, Fault};
use super::{Latency, REGIONS_MAX, Regions};
use crate::sheet::Notation;

/// The advice in messages about missing times.
pub(super) const FILL_THE_GAPS: &str = "say what to do with missing times beside the file's name: gaps = \"detour\" \
    (the shortest time through another site), \"median\", a one-way time such as \"80ms\", or \"drop\" (removes sites)";

/// The value that marks a missing time in a matrix of nanoseconds. It is small enough that the sum of two entries
/// cannot overflow.
const MISSING: u64 = u64::MAX / 2;

/// Returns the error for a file with more than `REGIONS_MAX` sites.
pub(super) fn too_many() -> Fault {
    let remedy = format!("select some beside the file's name, as in sites = {REGIONS_MAX} or sites = [\"A\", \"B\"]");
    (None, format!("there are more than {REGIONS_MAX} sites: {remedy}"))
}

/// Returns the median of sorted times. The slice must not be empty.
pub(super) fn median(sorted: &[Span]) -> Span {
    let middle = (sorted[(sorted.len() - 1) / 2].get() + sorted[sorted.len() / 2].get()) / 2;
    Span::new(middle).expect("between two spans")
}

/// The sites of a file that the plan selects, and their measurements.
pub(super) struct Sites<'a> {
    options: &'a Options,
    /// The names of the selected sites, by index.
    names: Vec<String>,
    /// Maps each name, in lower case, to the site's index and to whether the site has been seen in the file.
    places: BTreeMap<String, (u16, bool)>,
    /// The first few names in the file that are not selected. An error message lists them.
    others: Vec<String>,
    /// The measurements, each as the sender's index, the receiver's index and the one-way time in nanoseconds.
    times: Vec<(u16, u16, u64)>,
}

impl<'a> Sites<'a> {
    /// Checks the plan's key `sites`, and registers the sites that it names.
    pub(super) fn new(options: &'a Options) -> Result<Self, Fault> {
        let (count, names) = match &options.sites {
            Some(Selection::Named(names)) => (names.len(), names.iter().map(ToString::to_string).collect()),
            Some(Selection::First(count)) => (*count, Vec::new()),
            None => (1, Vec::<String>::new()),
        };
        if !(1..=REGIONS_MAX).contains(&count) {
            return Err((
                None,
                format!("`sites` selects {count} sites: select 1 to {REGIONS_MAX}"),
            ));
        }

        let mut sites_by_name = BTreeMap::new();
        for (index, name) in (0_u16..).zip(&names) {
            if sites_by_name.insert(name.to_lowercase(), (index, false)).is_some() {
                return Err((None, format!("`sites` has {name:?} twice: remove one")));
            }
        }

        Ok(Self {
            options,
            names,
            places: sites_by_name,
            others: Vec::new(),
            times: Vec::new(),
        })
    }

    /// Returns the index of a site, and registers the site if it is new. Returns `None` if the plan does not select it.
    pub(super) fn place(&mut self, name: &str) -> Result<Option<u16>, Fault> {
        let key = name.to_lowercase();
        if let Some((index, is_in_file)) = self.places.get_mut(&key) {
            *is_in_file = true;
            return Ok(Some(*index));
        }

        match self.options.sites {
            None if self.names.len() == REGIONS_MAX => return Err(too_many()),
            Some(Selection::First(count)) if self.names.len() == count => return Ok(None),
            Some(Selection::Named(_)) => {
                if self.others.len() < 10 && !self.others.iter().any(|other| other == name) {
                    self.others.push(name.to_owned());
                }
                return Ok(None);
            }
            _ => {}
        }

        let index = self.names.len() as u16;
        self.places.insert(key, (index, true));
        self.names.push(name.to_owned());
        Ok(Some(index))
    }

    /// Adds the time in a cell, unless the cell has no measurement. A time of zero also counts as missing.
    pub(super) fn add(
        &mut self,
        from: u16,
        to: u16,
        cell: &str,
        scale: Scale,
        notation: Notation,
    ) -> Result<(), String> {
        if is_gap(cell) {
            return Ok(());
        }

        let name = |site: u16| &self.names[usize::from(site)];
        let time = scale
            .time(cell, notation)
            .map_err(|message| format!("from {} to {}: {message}", name(from), name(to)))?;
        if !time.get().is_zero() {
            self.times.push((from, to, time.get().as_nanos() as u64));
        }
        Ok(())
    }

    /// Builds the latency matrix. A pair of sites with several times gets their median, and a pair with none gets the
    /// time of the opposite direction. The default time within a site is 1 ms, or the shortest time measured at the
    /// selected sites if that is less.
    pub(super) fn finish(mut self, scale: Scale) -> Result<Contents, Fault> {
        self.check_selection()?;

        let shortest = self.times.iter().map(|&(_, _, nanos)| nanos).min();
        let shortest = shortest
            .or(self.options.within.map(|_| 0))
            .ok_or((None, "the file has no times".to_owned()))?;
        let within = self
            .options
            .within
            .map_or(shortest.min(1_000_000), |within| within.get().as_nanos() as u64);

        let count = self.names.len();
        let mut matrix = vec![vec![MISSING; count]; count];
        self.times.sort_unstable();
        for samples in self.times.chunk_by(|a, b| (a.0, a.1) == (b.0, b.1)) {
            let (from, to, lower_median) = samples[(samples.len() - 1) / 2];
            let (_, _, upper_median) = samples[samples.len() / 2];
            matrix[usize::from(from)][usize::from(to)] = u64::midpoint(lower_median, upper_median);
        }

        for (from, to) in pairs(count) {
            if matrix[from][to] == MISSING {
                matrix[from][to] = if from == to { within } else { matrix[to][from] };
            }
        }

        let mut measured: Vec<Span> = between_sites(&matrix).collect::<Result<_, _>>()?;
        measured.sort_unstable();
        let (remark, warnings) = self.close_gaps(&mut matrix, &measured)?;

        if scale.round_trip.is_none() {
            let message = "the file does not say which times it has: add round_trip = true beside the file's name if \
                           they are round trips, as most published ones are, or round_trip = false if they are one-way";
            return Err((None, message.to_owned()));
        }

        let median_time = if measured.is_empty() {
            span(within)?
        } else {
            median(&measured)
        };
        let summary = format!(
            "{} sites, {} times{remark}, median {:.2?} one way",
            matrix.len(),
            self.times.len(),
            median_time.get()
        );

        let to_latencies = |row: &Vec<u64>| row.iter().map(|&time| span(time).map(Latency::Constant)).collect();
        let between = matrix.iter().map(to_latencies).collect::<Result<_, Fault>>()?;
        Ok(Contents {
            latency: Latency::Regions(Regions { between }),
            summary,
            warnings,
        })
    }

    /// Checks that the file contains all sites that the plan selects.
    fn check_selection(&self) -> Result<(), Fault> {
        if let Some(name) = self.names.iter().find(|name| !self.places[&name.to_lowercase()].1) {
            let others = if self.others.is_empty() {
                String::new()
            } else {
                format!(". It has {}", some(&self.others))
            };
            return Err((None, format!("the file has no site {name:?}: correct `sites`{others}")));
        }
        match self.options.sites {
            Some(Selection::First(count)) if count > self.names.len() => Err((
                None,
                format!(
                    "the file has {} sites, not {count}: lower `sites`, or remove it",
                    self.names.len()
                ),
            )),
            _ => Ok(()),
        }
    }

    /// Fills in or removes the missing times as the plan's key `gaps` says. `measured` holds the sorted known times
    /// between different sites. Returns a remark for the summary, and a warning if a large share of the times had to be
    /// filled in.
    fn close_gaps(&self, matrix: &mut Vec<Vec<u64>>, measured: &[Span]) -> Result<(String, Vec<Fault>), Fault> {
        let count = matrix.len();
        let gaps: Vec<(usize, usize)> = pairs(count).filter(|&(from, to)| matrix[from][to] == MISSING).collect();
        let Some(&(from, to)) = gaps.first() else {
            return Ok(Default::default());
        };

        let describe_pair = |from: usize, to: usize| format!("between {} and {}", self.names[from], self.names[to]);
        let share = format!("{} of {} pairs", gaps.len() / 2, count * (count - 1) / 2);
        let Some(rule) = self.options.gaps.filter(|_| !measured.is_empty()) else {
            let remedy = if measured.is_empty() { "add one" } else { FILL_THE_GAPS };
            return Err((
                None,
                format!(
                    "there is no time {} ({share} have none): {remedy}",
                    describe_pair(from, to)
                ),
            ));
        };

        let filled: Vec<u64> = match rule {
            Gaps::Time(time) => vec![time.get().as_nanos() as u64; gaps.len()],
            Gaps::Rule(Rule::Median) => vec![median(measured).get().as_nanos() as u64; gaps.len()],
            Gaps::Rule(Rule::Detour) => {
                let times_to: Vec<Vec<u64>> = (0..count)
                    .map(|to| matrix.iter().map(|row| row[to]).collect())
                    .collect();
                let detour = |&(from, to): &(usize, usize)| {
                    let shortest = matrix[from]
                        .iter()
                        .zip(&times_to[to])
                        .map(|(first, second)| first + second)
                        .min();
                    shortest.filter(|&time| time < MISSING).ok_or_else(|| {
                        let remedy = "set `gaps` to \"median\", \"drop\" or a time";
                        (
                            None,
                            format!("no other site gives a detour {}: {remedy}", describe_pair(from, to)),
                        )
                    })
                };
                gaps.iter().map(detour).collect::<Result<_, Fault>>()?
            }
            Gaps::Rule(Rule::Drop) => {
                let dropped: Vec<String> = drop_sites(matrix)
                    .into_iter()
                    .map(|at| self.names[at].clone())
                    .collect();
                return Ok((
                    format!(", {} sites dropped ({})", dropped.len(), some(&dropped)),
                    Vec::new(),
                ));
            }
        };

        for (&(from, to), time) in gaps.iter().zip(filled) {
            matrix[from][to] = time;
        }

        let mut warnings = Vec::new();
        if gaps.len() > measured.len() / 2 {
            let message = format!("{share} have no time: check that a site has the same name everywhere");
            warnings.push((None, message));
        }
        Ok((format!(", {share} filled"), warnings))
    }
}

/// Returns all ordered pairs of indices below `count`, including those on the diagonal.
fn pairs(count: usize) -> impl Iterator<Item = (usize, usize)> {
    (0..count).flat_map(move |from| (0..count).map(move |to| (from, to)))
}

fn span(nanoseconds: u64) -> Result<Span, Fault> {
    Span::new(std::time::Duration::from_nanos(nanoseconds)).map_err(|error| (None, error.to_string()))
}

/// Returns the known times between different sites.
fn between_sites(matrix: &[Vec<u64>]) -> impl Iterator<Item = Result<Span, Fault>> {
    let times = pairs(matrix.len())
        .filter(|(from, to)| from != to)
        .map(|(from, to)| matrix[from][to]);
    times.filter(|&time| time != MISSING).map(span)
}

/// Repeatedly removes the site with the most missing times, until no time is missing. In a tie the last site is
/// removed. Returns the original indices of the removed sites.
fn drop_sites(matrix: &mut Vec<Vec<u64>>) -> Vec<usize> {
    let mut gap_counts: Vec<usize> = matrix
        .iter()
        .map(|row| row.iter().filter(|&&time| time == MISSING).count())
        .collect();
    let mut is_kept = vec![true; matrix.len()];
    while let Some(worst) = (0..gap_counts.len())
        .filter(|&site| is_kept[site] && gap_counts[site] > 0)
        .max_by_key(|&site| gap_counts[site])
    {
        is_kept[worst] = false;
        (0..gap_counts.len())
            .filter(|&site| matrix[site][worst] == MISSING)
            .for_each(|site| gap_counts[site] -= 1);
    }

    let (kept, dropped): (Vec<usize>, Vec<usize>) = (0..matrix.len()).partition(|&site| is_kept[site]);
    *matrix = kept
        .iter()
        .map(|&from| kept.iter().map(|&to| matrix[from][to]).collect())
        .collect();
    dropped
}

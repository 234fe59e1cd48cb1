//! Sets the results of papers, which a plan states in its sections `[[published]]`, beside the measured values.

use gossip_plan::{Formula, Plan, PublishedResult};

use crate::clusters::CLUSTERS_MIN;
use crate::estimate::Estimate;
use crate::label;
use crate::metrics::quantities::{Observations, Quantity};
use crate::plot::PlotError;
use crate::report::delivery::reliability;
use crate::report::format::{precise, share, share_range};
use crate::report::page::ReportPage;
use crate::report::sheet::{Cell, Sheet, SheetBuilder};
use crate::study::Study;

/// One published result, with the sizes and settings to which it applies.
pub(in crate::report) struct PublishedComparison<'a> {
    plan: &'a Plan,
    result: &'a PublishedResult,
    quantity: Quantity<'a>,
    rows: Vec<ComparedRow<'a>>,
}

/// The published and the measured value at one size and setting.
struct ComparedRow<'a> {
    observations: &'a Observations,
    published: f64,
    /// `None` if the log has no observation of the quantity.
    measured: Option<Estimate>,
}

impl ComparedRow<'_> {
    /// Says whether the published value lies in the measured interval. Returns `None` if there is no interval.
    fn is_in_interval(&self) -> Option<bool> {
        self.measured?.includes(self.published)
    }
}

/// Adds the figures of the published quantities, and then the verdict and the table of each published result.
pub(in crate::report) fn add_section(study: &Study, page: &mut ReportPage) -> Result<(), PlotError> {
    let comparisons = PublishedComparison::all(study);

    let mut quantities: Vec<Quantity<'_>> = comparisons.iter().map(|comparison| comparison.quantity).collect();
    // The two figures of reliability explain each other, so they stay together.
    if quantities.iter().any(|quantity| quantity.is_share()) {
        quantities.extend(reliability::QUANTITIES);
    }
    super::add_quantity_figures(study, &quantities, page)?;

    for comparison in &comparisons {
        page.add_text(&comparison.verdict());
        page.add_table("published", comparison.sheet());
    }
    Ok(())
}

impl<'a> PublishedComparison<'a> {
    /// Returns a comparison for each published result of the plan.
    pub(in crate::report) fn all(study: &'a Study) -> Vec<Self> {
        let published = study.experiment.plan().published.iter();
        published.filter_map(|result| Self::new(study, result)).collect()
    }

    fn new(study: &'a Study, result: &'a PublishedResult) -> Option<Self> {
        let plan = study.experiment.plan();
        let quantity = Quantity::of_published(result)?;

        let row = |observations: &'a Observations| {
            let key = &observations.key;
            let swept = plan.sweep_point(&key.setting).and_then(|point| point.number);
            Some(ComparedRow {
                observations,
                published: result.value_at(key.size, swept)?,
                measured: observations.estimate(quantity),
            })
        };
        let rows = study
            .observations
            .iter()
            .filter(|observations| result.applies_to(plan, &observations.key.setting))
            .filter_map(row);

        Some(Self { plan, result, quantity, rows: rows.collect() })
    }

    /// Returns a sentence with our value in the first and in the last row, beside the published one. Returns `None` if
    /// nothing was measured.
    pub(in crate::report) fn finding(&self) -> Option<String> {
        let mut rows: Vec<(&ComparedRow<'_>, Estimate)> =
            self.rows.iter().filter_map(|row| Some((row, row.measured?))).collect();
        if rows.len() > 2 {
            rows.drain(1..rows.len() - 1);
        }
        let first_key = &rows.first()?.0.observations.key;
        let last_key = &rows.last()?.0.observations.key;

        let describe = |(row, measured): &(&ComparedRow<'_>, Estimate)| {
            let key = &row.observations.key;
            let mut text = self.format(measured.value);
            if first_key.size != last_key.size {
                text += &format!(" at {} nodes", key.size);
            }
            if first_key.setting != last_key.setting {
                text += &format!(" under \"{}\"", label::setting(self.plan, &key.setting));
            }
            text
        };
        let ours: Vec<String> = rows.iter().map(describe).collect();
        let mut published: Vec<String> = rows.iter().map(|(row, _)| self.format(row.published)).collect();
        published.dedup();

        // Each subject begins with "the".
        let subject = self.subject().replacen('t', "T", 1);
        Some(format!(
            "{subject}: {} (published: {}).",
            ours.join(" and "),
            published.join(" and ")
        ))
    }

    /// Returns a paragraph with the published result, its source, whether it lies in the measured intervals, and the
    /// plan's note.
    pub(in crate::report) fn verdict(&self) -> String {
        let mut sentences = vec![format!(
            "Published for {}: {}. Source: {}.",
            self.subject(),
            self.published_text(),
            self.result.source.trim().trim_end_matches('.')
        )];

        let count = |wanted| self.rows.iter().filter(|row| row.is_in_interval() == wanted).count();
        let inside = count(Some(true));
        let judged = inside + count(Some(false));
        match (inside, judged) {
            (_, 0) => {}
            (1, 1) => sentences.push("The published value lies in our 95 % interval.".to_owned()),
            (0, 1) => sentences.push("The published value lies outside our 95 % interval.".to_owned()),
            (0, _) => sentences.push(format!(
                "The published value lies outside our 95 % interval in all {judged} rows."
            )),
            _ if inside == judged => sentences.push(format!(
                "The published value lies in our 95 % interval in all {judged} rows."
            )),
            _ => sentences.push(format!(
                "The published value lies in our 95 % interval in {inside} of {judged} rows, and outside it in {}.",
                judged - inside
            )),
        }

        sentences.extend(self.caveats());
        sentences.push(self.result.note.trim().to_owned());
        sentences.join(" ").trim_end().to_owned()
    }

    /// Returns the table with a row for each size and setting. The CSV file has the values in the unit of the plan.
    pub(in crate::report) fn sheet(&self) -> Sheet {
        let value_cell = |value: f64| Cell::new(self.format(value), &[value]);

        SheetBuilder::new(self.rows.iter().collect())
            .add("", "measure", |_| Cell::text(&self.measure_key()))
            .add("N", "size", |row| Cell::integer(row.observations.key.size as usize))
            .add("setting", "setting", |row| {
                let setting = &row.observations.key.setting;
                Cell::text(setting).shown_as(&label::setting(self.plan, setting))
            })
            .add("published", "published", |row| value_cell(row.published))
            .add("ours", "measured", |row| {
                Cell::maybe(row.measured, |measured| value_cell(measured.value))
            })
            .add("95 % interval", "low high", |row| {
                Cell::maybe(row.measured.and_then(|measured| measured.interval), |interval| {
                    let ends = [interval.low, interval.high];
                    if self.quantity.is_share() {
                        Cell::new(share_range(interval), &ends)
                    } else {
                        Cell::new(format!("{} to {}", precise(ends[0]), precise(ends[1])), &ends)
                    }
                })
            })
            .add("difference", "difference", |row| {
                Cell::maybe(row.measured, |measured| {
                    self.difference_cell(measured.value - row.published)
                })
            })
            .add("in the interval", "in_interval", |row| {
                Cell::maybe(row.is_in_interval(), |is_inside| {
                    if is_inside {
                        Cell::text("yes")
                    } else {
                        Cell::text("no").shown_as("NO")
                    }
                })
            })
            .add("", "source", |_| Cell::text(&self.result.source))
            .add("", "note", |_| Cell::text(&self.result.note))
            .sheet
    }

    /// Returns the cell of our value minus the published one. A difference of shares is shown in percentage points.
    fn difference_cell(&self, difference: f64) -> Cell {
        let sign = if difference > 0.0 { "+" } else { "" };
        let shown = if self.quantity.is_share() {
            format!("{sign}{} points", precise(100.0 * difference))
        } else {
            format!("{sign}{}", precise(difference))
        };
        Cell::new(shown, &[difference])
    }

    /// Returns a sentence for each reason why rows could not be judged, or may mislead.
    fn caveats(&self) -> Vec<String> {
        let total = self.rows.len();
        let unmeasured = self.rows.iter().filter(|row| row.measured.is_none()).count();
        let unjudged = self.rows.iter().filter(|row| row.is_in_interval().is_none()).count();
        let rows = |count: usize| {
            if count == total {
                String::new()
            } else {
                format!(" in {count} of {total} rows")
            }
        };

        let mut caveats = Vec::new();
        if total == 0 {
            caveats.push("The log has no run to which it applies.".to_owned());
        }
        if unmeasured > 0 {
            caveats.push(format!(
                "Nothing was measured{}: {}.",
                rows(unmeasured),
                self.missing_reason()
            ));
        }
        if unjudged > unmeasured {
            caveats.push(format!(
                "There is no interval to compare it with{}: that needs 3 clusters (the plan's key repeat).",
                rows(unjudged - unmeasured)
            ));
        }

        let has_few_clusters = |row: &&ComparedRow<'_>| row.observations.cluster_count() < CLUSTERS_MIN;
        let judged_rows = self.rows.iter().filter(|row| row.is_in_interval().is_some());
        let pooled = judged_rows.filter(has_few_clusters).count();
        if pooled > 0 {
            caveats.push(format!(
                "With fewer than {CLUSTERS_MIN} clusters{}, the interval takes the observations of one cluster as \
                 independent, and may be too narrow.",
                rows(pooled)
            ));
        }
        caveats
    }

    fn missing_reason(&self) -> String {
        match self.quantity {
            Quantity::NodesReached | Quantity::CompleteEvents => "there were no events".to_owned(),
            Quantity::Detection(_) => "there was no crash, or one was never suspected".to_owned(),
            Quantity::IdleDatagrams => "the log has no idle time (the key idle under [events])".to_owned(),
            Quantity::Redundancy(message_type) => {
                format!("no program spread an event with messages of the type \"{message_type}\"")
            }
        }
    }

    /// Names the quantity with its unit, and the setting if the result has one.
    fn subject(&self) -> String {
        let quantity = match self.quantity {
            Quantity::NodesReached => "the share of nodes reached".to_owned(),
            Quantity::CompleteEvents => "the share of complete events".to_owned(),
            Quantity::Detection(_) => "the mean seconds until a crash is first suspected".to_owned(),
            Quantity::IdleDatagrams => "the idle datagrams per node and second".to_owned(),
            Quantity::Redundancy(message_type) => format!("the redundancy of the messages \"{message_type}\""),
        };

        match &self.result.setting {
            Some(setting) => format!("{quantity} under \"{setting}\""),
            None => quantity,
        }
    }

    fn published_text(&self) -> String {
        match (self.result.value, self.result.formula) {
            (Some(value), _) => self.format(value),
            (None, Some(Formula::FanoutThreshold)) => {
                let swept_key = self.plan.swept_key.as_deref().unwrap_or("fanout");
                format!("exp(−exp(−c)) with c = {swept_key} − ln N")
            }
            (None, _) => "a formula".to_owned(),
        }
    }

    /// Returns the measure as the plan's file spells it.
    fn measure_key(&self) -> String {
        let json = serde_json::to_value(self.result.measure).unwrap_or_default();
        json.as_str().unwrap_or_default().to_owned()
    }

    fn format(&self, value: f64) -> String {
        if self.quantity.is_share() {
            format!("{} %", share(value))
        } else {
            precise(value)
        }
    }
}

//! The sections on the spread of events: curves of each run and setting, applications, and paths.

use std::collections::BTreeSet;

use plotters::style::RGBColor;

use crate::curves::Curve;
use crate::metrics::paths::{Paths, VIAS};
use crate::plot::spread::{Overlay, RunSpread};
use crate::plot::style::{qualitative, sequential};
use crate::plot::{PlotError, hops};
use crate::report::format::{count, ms, or_none, percent, significant};
use crate::report::sections::run_label;
use crate::report::{Block, Table};
use crate::stats::median;
use crate::study::{Study, by_size};

/// Returns the curves of all events of the runs at `places`.
fn curves(study: &Study, places: &[usize]) -> Vec<Curve> {
    places.iter().flat_map(|place| study.metrics[*place].curves.iter().cloned()).collect()
}

fn overlay(
    name: String,
    common: String,
    each: &'static str,
    series: &[(String, RGBColor, Vec<Curve>)],
) -> Result<Block, PlotError> {
    let series = series.iter().map(|(name, color, curves)| (name.clone(), *color, curves.as_slice())).collect();
    Overlay { name, common, each, series }.figure().map(Block::Figure)
}

/// Adds the curves of each setting and size. Repetitions share a figure, which is named after the first.
pub(super) fn spread(study: &Study, blocks: &mut Vec<Block>) -> Result<(), PlotError> {
    if study.settings.is_empty() {
        return Ok(());
    }
    blocks.push(Block::Heading(2, "Curves of each size and setting".to_owned()));
    for setting in &study.settings {
        blocks.push(Block::Heading(3, format!("Spread, setting \"{}\"", setting.name)));
        let sizes: Vec<(u32, &[usize])> = by_size(&study.experiment, &setting.runs).collect();
        let series = sizes.iter().enumerate().map(|(rank, (size, places))| {
            (format!("N = {size}"), sequential(rank, sizes.len()), curves(study, places))
        });
        let series: Vec<_> = series.collect();
        blocks.push(overlay(
            format!("spread-{}", setting.slug),
            format!("setting: {}", setting.name),
            "size",
            &series,
        )?);
        for ((size, places), (_, _, curves)) in sizes.iter().zip(&series) {
            let name = format!("run-{:02}-n{size}-{}", study.experiment.runs[places[0]].index, setting.slug);
            blocks
                .push(Block::Figure(RunSpread { name: &name, size: *size, setting: &setting.name, curves }.figure()?));
        }
    }
    if study.settings.len() > 1 {
        blocks.push(Block::Heading(3, "Spread, settings side by side".to_owned()));
        side_by_side(study, blocks)?;
    }
    Ok(())
}

/// Adds the notes of the applications beside the receipts of their agents.
pub(super) fn applications(study: &Study, blocks: &mut Vec<Block>) -> Result<(), PlotError> {
    let experiment = &study.experiment;
    let plan = &experiment.manifest.plan;
    // A note does not say which event it is about, so the events must follow each other.
    if plan.application.is_empty() || plan.events.every.is_some() {
        return Ok(());
    }
    blocks.push(Block::Heading(2, "Applications".to_owned()));
    blocks.push(Block::Text(format!(
        "Each node ran \"{}\" beside its agent. An application counts as informed at its first note after an event's \
         start and before the next event.",
        plan.application.join(" ")
    )));
    let mut table =
        Table::new(&["run", "notes", "agents t50 ms", "agents t100 ms", "applications t50 ms", "applications t100 ms"]);
    let mut figures = Vec::new();
    for (run, metrics) in experiment.runs.iter().zip(&study.metrics) {
        let notes: Vec<Curve> = run.events.iter().map(|event| Curve::of_notes(experiment, run, event)).collect();
        let mut row = vec![run_label(study, run), run.notes.len().to_string()];
        for (curves, share) in [(&metrics.curves, 0.5), (&metrics.curves, 1.0), (&notes, 0.5), (&notes, 1.0)] {
            let times: Vec<f64> = curves.iter().map(|curve| curve.time_to(share)).collect();
            row.push(or_none(median(&times), ms));
        }
        table.row(row);
        if run.notes.is_empty() {
            continue;
        }
        let overlay = Overlay {
            name: format!("applications-{:02}", run.index),
            common: run_label(study, run),
            each: "line",
            series: vec![
                ("agents".to_owned(), qualitative(0), &metrics.curves),
                ("applications".to_owned(), qualitative(1), &notes),
            ],
        };
        figures.push(Block::Figure(overlay.figure()?));
    }
    blocks.push(Block::Table(table));
    blocks.append(&mut figures);
    Ok(())
}

/// Adds one figure per size with all settings.
fn side_by_side(study: &Study, blocks: &mut Vec<Block>) -> Result<(), PlotError> {
    let size = |place: &usize| study.experiment.runs[*place].key.size;
    let sizes: BTreeSet<u32> = study.settings.iter().flat_map(|setting| setting.runs.iter().map(size)).collect();
    for nodes in sizes {
        // A setting has the same colour in all figures, even if another one has no run there.
        let series = study.settings.iter().enumerate().filter_map(|(rank, setting)| {
            let (_, places) = by_size(&study.experiment, &setting.runs).find(|(size, _)| *size == nodes)?;
            Some((setting.name.clone(), qualitative(rank), curves(study, places)))
        });
        blocks.push(overlay(
            format!("settings-n{nodes}"),
            format!("N = {nodes}"),
            "setting",
            &series.collect::<Vec<_>>(),
        )?);
    }
    Ok(())
}

/// Adds the kinds of message that brought the events, and their hops.
pub(super) fn paths(study: &Study, blocks: &mut Vec<Block>) -> Result<(), PlotError> {
    if study.settings.is_empty() {
        return Ok(());
    }
    blocks.push(Block::Heading(2, "How events travelled".to_owned()));
    let mut head = vec!["run", "first deliveries"];
    head.extend(VIAS.iter().map(|(_, name)| *name));
    head.extend(["hops, mean", "hops, most"]);
    let mut table = Table::new(&head);
    for (run, metrics) in study.experiment.runs.iter().zip(&study.metrics) {
        let paths = &metrics.paths;
        let mut row = vec![run_label(study, run), count(paths.total())];
        row.extend(VIAS.iter().map(|(via, _)| percent(paths.via.get(via).copied().unwrap_or(0), paths.total())));
        row.push(or_none(paths.hops_mean(), significant));
        row.push(or_none(paths.hops_max(), |hops| hops.to_string()));
        table.row(row);
    }
    blocks.push(Block::Table(table));
    for setting in &study.settings {
        let sizes = by_size(&study.experiment, &setting.runs).map(|(size, places)| {
            let mut sum = Paths::default();
            for paths in places.iter().map(|place| &study.metrics[*place].paths) {
                paths.via.iter().for_each(|(via, count)| *sum.via.entry(*via).or_default() += count);
                paths.hops.iter().for_each(|(hops, count)| *sum.hops.entry(*hops).or_default() += count);
            }
            (size, sum)
        });
        let sizes: Vec<(u32, Paths)> = sizes.filter(|(_, paths)| paths.total() > 0).collect();
        let runs: Vec<(u32, &Paths)> = sizes.iter().map(|(size, paths)| (*size, paths)).collect();
        if !runs.is_empty() {
            let name = format!("hops-{}", setting.slug);
            blocks.push(Block::Figure(hops::figure(&name, &setting.name, &runs)?));
        }
    }
    Ok(())
}

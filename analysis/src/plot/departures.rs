//! Draws how many nodes know of another node's leave or crash, against time.

use std::collections::BTreeMap;

use crate::curves::{Curve, axis_end};
use crate::load::Gone;
use crate::plot::style::{Mark, sequential};
use crate::plot::{Figure, PlotError, sizes, small};

/// Draws either the leaves or the crashes of one setting, as `how` selects. `slug` is the setting's name in file names,
/// and `label` its name for readers. `curves` has one curve per departure, by cluster size.
pub(crate) fn figure(
    how: Gone,
    slug: &str,
    label: &str,
    curves: &BTreeMap<u32, Vec<Curve>>,
) -> Result<Figure, PlotError> {
    let (singular, plural, reaction) = match how {
        Gone::Killed => ("crash", "crashes", "declared the node dead"),
        _ => ("leave", "leaves", "received the goodbye or declared the node dead"),
    };
    // The time axis ends 15 % beyond the longest axis that any cluster size needs. `end` is in milliseconds.
    let end = curves.values().map(|curves| axis_end(curves).0).fold(1.0, f64::max) * 1.15;

    let total = curves.values().flatten().count();
    let mut caption = format!(
        "Setting \"{label}\": survivors that have {reaction}. Thin lines are single {plural} ({total} in all), thick \
         ones their median."
    );
    let full_share = 1.0;
    let cut_off = curves
        .values()
        .flatten()
        .filter(|curve| curve.time_to(full_share) > end)
        .count();
    if cut_off > 0 {
        caption.push_str(&format!(" Not known to all survivors at the right edge: {cut_off}."));
    }

    let title = format!("Nodes that know of a {singular}");
    Figure::draw(
        format!("{plural}-{slug}"),
        format!("{title} against time, {label}"),
        caption,
        // The module `small` lays out figures that stay readable on a phone.
        small::CANVAS_SIZE,
        |area| {
            let rank = 0;
            let series_count = 2;
            let darkest_color = sequential(rank, series_count);
            let line_width = 6;
            let legend = [(label.to_owned(), darkest_color, Mark::Line(line_width))];
            let remaining = small::draw_header(area, &title, &legend)?;
            let x_title = format!("time since the {singular} (ms)");
            // All cluster sizes share one chart. The closure gives the label of each size.
            sizes::draw_curves(&remaining, curves, end, [&x_title, "informed nodes"], |size| {
                format!("N = {size}")
            })
        },
    )
}

//! Draws how many nodes know of another node's leave or crash, against time. The figure appears in the report's section
//! on failure detection.

use std::collections::BTreeMap;

use crate::curves::{Curve, axis_end};
use crate::load::Gone;
use crate::plot::style::{Mark, sequential};
use crate::plot::{Figure, PlotError, sizes, small};

/// Draws either the leaves or the crashes of one setting (a variant of the experiment), as `how` selects. `slug` is the
/// setting's name in file names, and `label` its name for readers. `curves` has one curve per departure, by cluster
/// size.
pub(crate) fn figure(
    how: Gone,
    slug: &str,
    label: &str,
    curves: &BTreeMap<u32, Vec<Curve>>,
) -> Result<Figure, PlotError> {
    let (one, many, knows) = match how {
        Gone::Killed => ("crash", "crashes", "declared the node dead"),
        _ => ("leave", "leaves", "received the goodbye or declared the node dead"),
    };
    let end = curves.values().map(|curves| axis_end(curves).0).fold(1.0, f64::max) * 1.15;

    let all = curves.values().flatten().count();
    let mut caption = format!(
        "Setting \"{label}\": survivors that have {knows}. Thin lines are single {many} ({all} in all), thick ones \
         their median."
    );
    let beyond = curves
        .values()
        .flatten()
        .filter(|curve| curve.time_to(1.0) > end)
        .count();
    if beyond > 0 {
        caption.push_str(&format!(" Not known to all survivors at the right edge: {beyond}."));
    }

    let title = format!("Nodes that know of a {one}");
    Figure::draw(
        format!("{many}-{slug}"),
        format!("{title} against time, {label}"),
        caption,
        small::SIZE,
        |area| {
            let rest = small::head(area, &title, &[(label.to_owned(), sequential(0, 2), Mark::Line(6))])?;
            let since = format!("time since the {one} (ms)");
            sizes::draw(&rest, curves, end, [&since, "informed nodes"], |size| {
                format!("N = {size}")
            })
        },
    )
}

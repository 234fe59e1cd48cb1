//! Draws the results of `sync-bytes` as a figure: the bytes of an anti-entropy exchange against the number of members
//! in which the two nodes differ, with one line per cluster size.

use analysis::plot::style::{Axis, Mark, QUALITATIVE, chart, legend, stroke, titled};
use analysis::plot::{Figure, PlotError};
use plotters::element::Circle;
use plotters::series::{DashedLineSeries, LineSeries};
use plotters::style::Color;

/// A cluster size and its points. Each point is the number of differing members, the bytes that this library sends, and
/// the bytes of memberlist's full state.
pub(crate) type Curve = (u32, Vec<(u32, usize, usize)>);

/// The position on the logarithmic axis at which a difference of zero is drawn.
const ZERO_POSITION: f64 = -0.6;

pub(crate) fn draw_figure(curves: &[Curve]) -> Result<Figure, PlotError> {
    let caption =
        "Bytes of one anti-entropy exchange against the number of members that only one of the two nodes knows."
            .to_owned();
    let alt_text = caption.clone();
    let size_in_pixels = (1600, 1000);
    Figure::draw("anti-entropy".to_owned(), alt_text, caption, size_in_pixels, |area| {
        let plot_area = titled(
            area,
            "Anti-entropy costs what differs",
            "UDP payload of both directions until two nodes agree; dashed: memberlist's full state, both directions",
        )?;
        // The legend shows each cluster size as a solid line of width 4, in a colour of the palette `QUALITATIVE`.
        let marks = curves
            .iter()
            .zip(QUALITATIVE)
            .map(|((size, _), color)| (format!("N = {size}"), color, Mark::Line(4)));
        let plot_area = legend(&plot_area, &marks.collect::<Vec<_>>())?;

        let x_position = |d: u32| if d == 0 { ZERO_POSITION } else { f64::from(d).log10() };
        // Both axes hold logarithms. Only powers of ten and the position of zero get a label.
        let decade_label = |value: &f64| {
            if (value - ZERO_POSITION).abs() < 0.01 {
                "0".to_owned()
            } else if (value - value.round()).abs() < 0.01 && *value > -0.01 {
                format!("{}", 10_u64.pow(value.round() as u32))
            } else {
                String::new()
            }
        };

        let mut chart = chart(
            &plot_area,
            &Axis {
                range: -0.8..4.15,
                title: "members that differ, d (log scale; leftmost: none)",
                label: &decade_label,
                labels: 6,
            },
            &Axis {
                range: 1.0..6.3,
                title: "bytes (log scale)",
                label: &decade_label,
                labels: 6,
            },
        )?;

        for ((_, points), color) in curves.iter().zip(QUALITATIVE) {
            let ours = points
                .iter()
                .map(|&(d, bytes, _)| (x_position(d), (bytes as f64).log10()));
            let full = points
                .iter()
                .map(|&(d, _, full)| (x_position(d), (full as f64).log10()));
            chart.draw_series(DashedLineSeries::new(full, 10, 8, stroke(color, 3)))?;
            chart.draw_series(LineSeries::new(
                ours.clone().filter(|(x, _)| *x >= 0.0),
                stroke(color, 4),
            ))?;
            chart.draw_series(ours.map(|point| Circle::new(point, 7, color.filled())))?;
        }
        Ok(())
    })
}

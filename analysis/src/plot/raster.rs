//! Renders the SVG of a figure as a PNG.
//!
//! The figures use only a few kinds of SVG element, and this renderer supports only those.

use std::str::FromStr;

use anyhow::{Context as _, bail};
use roxmltree::{Document, Node};
use tiny_skia::{FillRule, Paint, Path, PathBuilder, Pixmap, Rect, Stroke, Transform};

use super::font::Font;

/// Renders `svg` at its own size, and encodes it as PNG.
///
/// # Errors
/// Returns a message if `svg` is not a figure of this crate, or if the image does not fit into memory.
pub fn png(svg: &str) -> anyhow::Result<Vec<u8>> {
    let document = Document::parse(svg)?;
    let root = document.root_element();
    let width: u32 = number_attribute(root, "width")?;
    let height: u32 = number_attribute(root, "height")?;
    let mut pixels =
        Pixmap::new(width, height).with_context(|| format!("{width} × {height} pixels do not fit into memory"))?;

    // If the title was removed from a figure, its `viewBox` starts below the top of the canvas.
    let top = root
        .attribute("viewBox")
        .and_then(|view_box| view_box.split(' ').nth(1)?.parse::<f32>().ok())
        .unwrap_or(0.0);
    let shift = Transform::from_translate(0.0, -top);

    for element in root.children().filter(Node::is_element) {
        let Some(path) = element_outline(element)? else {
            continue;
        };

        if let Some(paint) = parse_paint(element, "fill")? {
            pixels.fill_path(&path, &paint, FillRule::Winding, shift, None);
        }
        if let Some(paint) = parse_paint(element, "stroke")? {
            let stroke = Stroke {
                width: number_attribute(element, "stroke-width")?,
                ..Stroke::default()
            };
            pixels.stroke_path(&path, &paint, &stroke, shift, None);
        }
    }

    pixels.encode_png().map_err(anyhow::Error::from)
}

/// Parses the attribute `name` of `element` as a number.
fn number_attribute<T: FromStr>(element: Node<'_, '_>, name: &str) -> anyhow::Result<T> {
    let value = element.attribute(name).and_then(|value| value.parse().ok());
    value.with_context(|| format!("<{}> has no number {name}", element.tag_name().name()))
}

/// Returns the paint for an element's lines or for its area, where `part` is `stroke` or `fill`. Returns `None` if that
/// part has no colour.
fn parse_paint(element: Node<'_, '_>, part: &str) -> anyhow::Result<Option<Paint<'static>>> {
    let Some(color) = element.attribute(part).filter(|color| *color != "none") else {
        return Ok(None);
    };
    let rgb = color
        .strip_prefix('#')
        .and_then(|digits| u32::from_str_radix(digits, 16).ok());
    let [_, red, green, blue] = rgb.with_context(|| format!("{color} is not a colour"))?.to_be_bytes();

    let opacity = format!("{part}-opacity");
    let opacity: f32 = if element.has_attribute(&*opacity) {
        number_attribute(element, &opacity)?
    } else {
        1.0
    };

    let mut paint = Paint::default();
    paint.set_color_rgba8(red, green, blue, (opacity * 255.0).round() as u8);
    Ok(Some(paint))
}

/// Returns the shape of an element, or `None` if there is nothing to draw.
fn element_outline(element: Node<'_, '_>) -> anyhow::Result<Option<Path>> {
    let coordinate = |name| number_attribute::<f32>(element, name);
    let mut path = PathBuilder::new();
    match element.tag_name().name() {
        "rect" => path.push_rect(
            Rect::from_xywh(
                coordinate("x")?,
                coordinate("y")?,
                coordinate("width")?,
                coordinate("height")?,
            )
            .context("a rectangle has no area")?,
        ),
        "circle" => path.push_circle(coordinate("cx")?, coordinate("cy")?, coordinate("r")?),
        "line" => {
            path.move_to(coordinate("x1")?, coordinate("y1")?);
            path.line_to(coordinate("x2")?, coordinate("y2")?);
        }
        kind @ ("polyline" | "polygon") => {
            let corners = element.attribute("points").unwrap_or_default().split_whitespace();
            for (index, corner) in corners.enumerate() {
                let (x, y) = corner.split_once(',').context("a corner is not x,y")?;
                let x = x.parse().context("x is not a number")?;
                let y = y.parse().context("y is not a number")?;
                if index == 0 {
                    path.move_to(x, y);
                } else {
                    path.line_to(x, y);
                }
            }
            if kind == "polygon" {
                path.close();
            }
        }
        "text" => return text_outline(element),
        other => bail!("<{other}> is not drawn"),
    }

    Ok(path.finish())
}

/// Returns the outlines of a line of text.
fn text_outline(element: Node<'_, '_>) -> anyhow::Result<Option<Path>> {
    let font = if element.attribute("font-weight") == Some("bold") {
        Font::BOLD
    } else {
        Font::REGULAR
    };
    let text = element.text().unwrap_or_default().trim();
    let size: f32 = number_attribute(element, "font-size")?;
    let width = font.width(text, size);

    let anchor_offset = match element.attribute("text-anchor") {
        Some("middle") => width / 2.0,
        Some("end") => width,
        _ => 0.0,
    };
    // The offset of the baseline below `y`, as a fraction of the font size.
    let baseline_offset = match element.attribute("dy") {
        Some("0.76em") => 0.76,
        // An `ex` counts as half of the font's size.
        Some("0.5ex") => 0.25,
        Some("-0.5ex") => -0.25,
        other => bail!("dy = {other:?} is not known"),
    };

    let x = number_attribute::<f32>(element, "x")? - anchor_offset;
    let y = number_attribute::<f32>(element, "y")? + baseline_offset * size;
    Ok(font.outline(text, size, (x, y)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Renders `text` in black on a white picture, and returns the number of dark pixels.
    fn dark_pixel_count(text: &str) -> usize {
        let svg = format!(
            "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"200\" height=\"60\">\
             <rect x=\"0\" y=\"0\" width=\"200\" height=\"60\" fill=\"#FFFFFF\"/>\
             <text x=\"10\" y=\"20\" dy=\"0.76em\" font-size=\"30\" fill=\"#000000\">{text}</text></svg>"
        );

        let png = png(&svg).expect("a picture");
        let pixels = Pixmap::decode_png(&png).expect("a PNG");
        assert_eq!((pixels.width(), pixels.height()), (200, 60));
        pixels.pixels().iter().filter(|pixel| pixel.red() < 128).count()
    }

    #[test]
    fn text_is_drawn_with_the_outlines_in_the_program() {
        assert_eq!(dark_pixel_count(""), 0);
        let one = dark_pixel_count("H");
        let two = dark_pixel_count("HH");
        assert!(one > 50 && two > one * 3 / 2, "{one} {two}");
    }

    #[test]
    fn every_sign_that_the_figures_use_has_an_outline() {
        for sign in "µ·×±≤≥≈–—−%²[]→χ".chars() {
            assert!(dark_pixel_count(&sign.to_string()) > 5, "{sign:?} has no outline");
        }
    }

    #[test]
    fn labels_in_other_scripts_are_drawn_letter_by_letter() {
        for pair in ["Жщ", "网络", "한글", "אב", "กข", "őł"] {
            let counts: Vec<usize> = pair
                .chars()
                .map(|letter| dark_pixel_count(&letter.to_string()))
                .collect();
            assert!(
                counts[0] > 20 && counts[1] > 20 && counts[0] != counts[1],
                "{pair}: {counts:?}"
            );
        }
    }

    #[test]
    fn what_is_no_figure_is_refused() {
        assert!(png("<p>").is_err() && png("<svg width=\"9\" height=\"9\"><image/></svg>").is_err());
    }
}

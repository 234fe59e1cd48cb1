//! Draws the figures as PNG.
//!
//! A figure consists of few kinds of SVG elements, and only these are known here. The outlines of DejaVu Sans are part
//! of the program (see `fonts/LICENSE`), so a PNG looks the same on a machine without fonts.

use std::str::FromStr;

use roxmltree::{Document, Node};
use tiny_skia::{FillRule, Paint, Path, PathBuilder, Pixmap, Rect, Stroke, Transform};

/// Outlines by character, from `fonts/outlines.py`.
const REGULAR: &str = include_str!("../../fonts/regular.txt");
const BOLD: &str = include_str!("../../fonts/bold.txt");

/// Units of the outlines in the size of the font.
const UNITS: f32 = 2048.0;

/// Renders `svg` at its own size, and encodes it as PNG.
///
/// # Errors
/// The cause in words, if `svg` is not a figure of this crate or does not fit into memory.
pub fn png(svg: &str) -> Result<Vec<u8>, String> {
    let document = Document::parse(svg).map_err(|error| error.to_string())?;
    let root = document.root_element();
    let (width, height): (u32, u32) = (number(root, "width")?, number(root, "height")?);
    let mut pixels =
        Pixmap::new(width, height).ok_or_else(|| format!("{width} × {height} pixels do not fit into memory"))?;
    // A figure without its title begins further down.
    let top = root.attribute("viewBox").and_then(|it| it.split(' ').nth(1)?.parse::<f32>().ok()).unwrap_or(0.0);
    let shift = Transform::from_translate(0.0, -top);
    for element in root.children().filter(Node::is_element) {
        let Some(path) = outline(element)? else { continue };
        if let Some(paint) = paint(element, "fill")? {
            pixels.fill_path(&path, &paint, FillRule::Winding, shift, None);
        }
        if let Some(paint) = paint(element, "stroke")? {
            let stroke = Stroke { width: number(element, "stroke-width")?, ..Stroke::default() };
            pixels.stroke_path(&path, &paint, &stroke, shift, None);
        }
    }
    pixels.encode_png().map_err(|error| error.to_string())
}

fn number<T: FromStr>(element: Node<'_, '_>, name: &str) -> Result<T, String> {
    let value = element.attribute(name).and_then(|value| value.parse().ok());
    value.ok_or_else(|| format!("<{}> has no number {name}", element.tag_name().name()))
}

/// Returns the colour of the lines (`stroke`) or of the area (`fill`) of an element.
fn paint(element: Node<'_, '_>, part: &str) -> Result<Option<Paint<'static>>, String> {
    let Some(color) = element.attribute(part).filter(|color| *color != "none") else { return Ok(None) };
    let rgb = color.strip_prefix('#').and_then(|digits| u32::from_str_radix(digits, 16).ok());
    let [_, red, green, blue] = rgb.ok_or_else(|| format!("{color} is not a colour"))?.to_be_bytes();
    let opacity = format!("{part}-opacity");
    let opacity: f32 = if element.has_attribute(&*opacity) { number(element, &opacity)? } else { 1.0 };
    let mut paint = Paint::default();
    paint.set_color_rgba8(red, green, blue, (opacity * 255.0).round() as u8);
    Ok(Some(paint))
}

/// Returns the shape of an element, or `None` if there is nothing to draw.
fn outline(element: Node<'_, '_>) -> Result<Option<Path>, String> {
    let at = |name| number::<f32>(element, name);
    let mut path = PathBuilder::new();
    match element.tag_name().name() {
        "rect" => path.push_rect(
            Rect::from_xywh(at("x")?, at("y")?, at("width")?, at("height")?).ok_or("a rectangle has no area")?,
        ),
        "circle" => path.push_circle(at("cx")?, at("cy")?, at("r")?),
        "line" => {
            path.move_to(at("x1")?, at("y1")?);
            path.line_to(at("x2")?, at("y2")?);
        }
        kind @ ("polyline" | "polygon") => {
            let corners = element.attribute("points").unwrap_or_default().split_whitespace();
            for (place, corner) in corners.enumerate() {
                let (x, y) = corner.split_once(',').ok_or("a corner is not x,y")?;
                let (x, y) = (x.parse().map_err(|_| "x is not a number")?, y.parse().map_err(|_| "y is not a number")?);
                if place == 0 { path.move_to(x, y) } else { path.line_to(x, y) }
            }
            if kind == "polygon" {
                path.close();
            }
        }
        "text" => return text(element),
        other => return Err(format!("<{other}> is not drawn")),
    }
    Ok(path.finish())
}

/// Returns the outlines of a line of text.
fn text(element: Node<'_, '_>) -> Result<Option<Path>, String> {
    let font = if element.attribute("font-weight") == Some("bold") { BOLD } else { REGULAR };
    let letters = element.text().unwrap_or_default().trim().chars();
    let glyphs: Vec<(f32, &str)> = letters.map(|letter| glyph(font, letter)).collect();
    let size: f32 = number(element, "font-size")?;
    let scale = size / UNITS;
    let width = glyphs.iter().map(|(advance, _)| advance).sum::<f32>() * scale;
    let left = match element.attribute("text-anchor") {
        Some("middle") => width / 2.0,
        Some("end") => width,
        _ => 0.0,
    };
    let down = match element.attribute("dy") {
        Some("0.76em") => 0.76,
        // An `ex` counts as half of the font's size.
        Some("0.5ex") => 0.25,
        Some("-0.5ex") => -0.25,
        other => return Err(format!("dy = {other:?} is not known")),
    };
    let (mut x, y) = (number::<f32>(element, "x")? - left, number::<f32>(element, "y")? + down * size);
    let mut path = PathBuilder::new();
    for (advance, outline) in glyphs {
        append(&mut path, outline, (x, y), scale);
        x += advance * scale;
    }
    Ok(path.finish())
}

/// Returns the width of regular `text` at `pixels` height, in pixels.
pub(super) fn text_width(text: &str, pixels: f64) -> i32 {
    (f64::from(text.chars().map(|letter| glyph(REGULAR, letter).0).sum::<f32>() / UNITS) * pixels).ceil() as i32
}

/// Returns the advance and the outline of a letter. One that the font lacks leaves a gap.
fn glyph(font: &'static str, letter: char) -> (f32, &'static str) {
    let line = font.lines().find_map(|line| line.strip_prefix(letter)?.strip_prefix('\t'));
    let found = line.and_then(|line| line.split_once('\t'));
    found.map_or((UNITS / 2.0, ""), |(advance, outline)| (advance.parse().unwrap_or(0.0), outline))
}

/// Adds an outline to `path`, with its origin at `(x, y)`.
fn append(path: &mut PathBuilder, outline: &str, (x, y): (f32, f32), scale: f32) {
    let mut words = outline.split(' ');
    while let Some(command) = words.next() {
        let mut number = || words.next().and_then(|word| word.parse::<f32>().ok()).unwrap_or(0.0) * scale;
        match command {
            "M" => path.move_to(x + number(), y - number()),
            "L" => path.line_to(x + number(), y - number()),
            "Q" => path.quad_to(x + number(), y - number(), x + number(), y - number()),
            _ => path.close(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Counts the dark pixels of a white picture with `text` in the middle.
    fn ink(text: &str) -> usize {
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
        assert_eq!(ink(""), 0);
        let (one, two) = (ink("H"), ink("HH"));
        assert!(one > 50 && two > one * 3 / 2, "{one} {two}");
    }

    #[test]
    fn every_sign_that_the_figures_use_has_an_outline() {
        for sign in "µ·×±≤≥≈–—−%²[]→χ".chars() {
            assert!(ink(&sign.to_string()) > 5, "{sign:?} has no outline");
        }
    }

    #[test]
    fn what_is_no_figure_is_refused() {
        assert!(png("<p>").is_err() && png("<svg width=\"9\" height=\"9\"><image/></svg>").is_err());
    }
}

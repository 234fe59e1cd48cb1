//! Removes the title from a finished figure. The option `--no-titles` uses this for figures in papers, where the
//! caption replaces the title.

use std::borrow::Cow;

use crate::plot::Figure;
use crate::plot::{small, style};

/// The choice between figure files with and without titles.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Titles {
    /// The figure keeps its title, as in the HTML report.
    #[default]
    Shown,
    /// The title and the line below it are cut off. Legend and axes stay.
    Omitted,
}

impl Figure {
    /// Returns this figure with or without its title.
    pub(crate) fn with_titles(&self, titles: Titles) -> Cow<'_, Self> {
        let svg = if titles == Titles::Omitted {
            remove_title(&self.svg)
        } else {
            None
        };
        svg.map_or(Cow::Borrowed(self), |svg| Cow::Owned(Self { svg, ..self.clone() }))
    }
}

/// Removes the title and subtitle from the SVG of a figure, and crops the rows that they occupied. Returns `None` if
/// the figure has no title.
fn remove_title(svg: &str) -> Option<String> {
    let attribute = |element: &str, name: &str| {
        element
            .split_once(&format!(" {name}=\""))?
            .1
            .split('"')
            .next()?
            .parse::<i32>()
            .ok()
    };

    let (root, body) = svg.split_once('\n')?;
    let (background, mut rest) = body.split_at(body.find("<text ")?);

    // The position of the first text shows which title layout the figure has, and so where its title ends.
    let title_end = [style::TITLE_ROWS, small::TITLE_ROWS]
        .into_iter()
        .find(|rows| attribute(rest, "y") == Some(rows.start))?
        .end;
    while rest.starts_with("<text ") && attribute(rest, "y")? < title_end {
        rest = rest.split_once("</text>\n")?.1;
    }

    let width = attribute(root, "width")?;
    let height = attribute(root, "height")? - title_end;
    Some(format!(
        "<svg width=\"{width}\" height=\"{height}\" viewBox=\"0 {title_end} {width} {height}\" \
         xmlns=\"http://www.w3.org/2000/svg\">\n{background}{rest}"
    ))
}

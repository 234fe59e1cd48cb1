//! Figures without titles, for papers, in which the caption has that job.

use std::borrow::Cow;

use crate::plot::Figure;
use crate::plot::{small, style};

/// Figures with or without titles in their files.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum Titles {
    /// As on the page.
    #[default]
    Shown,
    /// The title and the line below it are cut off. Legend and axes stay.
    Omitted,
}

impl Figure {
    /// Returns this figure with or without its title.
    pub(crate) fn with(&self, titles: Titles) -> Cow<'_, Self> {
        let svg = if titles == Titles::Omitted { untitled(&self.svg) } else { None };
        svg.map_or(Cow::Borrowed(self), |svg| Cow::Owned(Self { svg, ..self.clone() }))
    }
}

/// Removes the texts in the head of a figure, and moves the upper edge below them. `None` if it has no title.
fn untitled(svg: &str) -> Option<String> {
    let number = |element: &str, name: &str| {
        element.split_once(&format!(" {name}=\""))?.1.split('"').next()?.parse::<i32>().ok()
    };
    let (root, body) = svg.split_once('\n')?;
    let (background, mut rest) = body.split_at(body.find("<text ")?);
    let head = [style::TITLE, small::TITLE].into_iter().find(|rows| number(rest, "y") == Some(rows.start))?.end;
    while rest.starts_with("<text ") && number(rest, "y")? < head {
        rest = rest.split_once("</text>\n")?.1;
    }
    let (width, height) = (number(root, "width")?, number(root, "height")? - head);
    Some(format!(
        "<svg width=\"{width}\" height=\"{height}\" viewBox=\"0 {head} {width} {height}\" \
         xmlns=\"http://www.w3.org/2000/svg\">\n{background}{rest}"
    ))
}

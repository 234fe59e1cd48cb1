//! Lists of the server that are longer than one response.

use serde::Deserialize;
use serde_json::value::RawValue;

use crate::client::{Client, parse};
use crate::error::Error;

/// Length of a list without `--limit`.
pub(super) const LIMIT: usize = 100;

/// Most elements of one response.
const PAGE: usize = 1000;

#[derive(Deserialize)]
struct Element {
    id: u64,
}

/// Returns the newest elements, the newest first, and whether there are more. A `limit` of 0 means all.
///
/// `path` ends with `?` or `&`. `older` is the parameter that asks for the elements below a number.
pub(super) async fn newest(
    client: &Client,
    path: &str,
    older: &str,
    limit: usize,
) -> Result<(Vec<Box<RawValue>>, bool), Error> {
    let limit = if limit == 0 { usize::MAX } else { limit };
    let (mut elements, mut position) = (Vec::new(), String::new());
    loop {
        let wanted = (limit - elements.len()).saturating_add(1).min(PAGE);
        let page: Vec<Box<RawValue>> = client.read(&format!("{path}limit={wanted}{position}")).await?;
        let page = page.into_iter().map(|json| Ok((parse::<Element>(json.get())?.id, json)));
        let mut page = page.collect::<Result<Vec<_>, Error>>()?;
        page.sort_by_key(|&(id, _)| std::cmp::Reverse(id));
        let next = page.last().filter(|_| page.len() == wanted).map(|(id, _)| format!("&{older}={id}"));
        elements.extend(page.into_iter().map(|(_, json)| json));
        let has_more = elements.len() > limit;
        elements.truncate(limit);
        match next {
            Some(next) if !has_more => position = next,
            _ => return Ok((elements, has_more)),
        }
    }
}

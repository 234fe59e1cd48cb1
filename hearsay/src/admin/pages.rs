//! Reads lists from the control server's API that are longer than one response, page by page.

use serde::Deserialize;
use serde_json::value::RawValue;

use crate::client::{Client, parse};
use crate::error::Error;

/// The number of elements that a command lists without `--limit`.
pub(super) const DEFAULT_LIMIT: usize = 100;

/// The largest number of elements in one response.
const PAGE_SIZE: usize = 1000;

/// The only field of a list's element that paging needs.
#[derive(Deserialize)]
struct ListElement {
    id: u64,
}

/// Returns up to `limit` of the newest elements as JSON, the newest first, and whether there are more. A `limit` of 0
/// means all.
///
/// `path` must end with `?` or `&`. `cursor_name` is the name of the query parameter that asks for the elements below a
/// number.
pub(super) async fn fetch_newest(
    client: &Client,
    path: &str,
    cursor_name: &str,
    limit: usize,
) -> Result<(Vec<Box<RawValue>>, bool), Error> {
    let limit = if limit == 0 { usize::MAX } else { limit };
    let mut elements = Vec::new();
    let mut cursor = String::new();
    loop {
        // One element beyond the limit is requested, to learn whether there are more.
        let wanted = (limit - elements.len()).saturating_add(1).min(PAGE_SIZE);
        let page: Vec<Box<RawValue>> = client.get_json(&format!("{path}limit={wanted}{cursor}")).await?;
        let page = page
            .into_iter()
            .map(|json| Ok((parse::<ListElement>(json.get())?.id, json)));
        let mut page = page.collect::<Result<Vec<_>, Error>>()?;
        page.sort_by_key(|&(id, _)| std::cmp::Reverse(id));

        let next = page
            .last()
            .filter(|_| page.len() == wanted)
            .map(|(id, _)| format!("&{cursor_name}={id}"));
        elements.extend(page.into_iter().map(|(_, json)| json));
        let has_more = elements.len() > limit;
        elements.truncate(limit);

        match next {
            Some(next) if !has_more => cursor = next,
            _ => return Ok((elements, has_more)),
        }
    }
}

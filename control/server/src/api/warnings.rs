//! Adds warnings to a successful response. They travel in a header, because released routes answer without a body, or
//! with one that clients parse strictly.

use axum::http::{HeaderMap, HeaderValue};
use hearsay_control::model::text;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};

/// The name of the header. A response has one for each warning.
const WARNING_HEADER: &str = "hearsay-warning";

/// The maximum length of a warning, in bytes. Proxies often limit all headers of a response to 4 KiB.
const WARNING_BYTES_MAX: usize = 600;

/// The ASCII characters that are percent-encoded. The comma is one, because browsers join repeated headers by commas.
const ENCODED: &AsciiSet = &CONTROLS.add(b'%').add(b',');

/// Adds a warning to the headers of a response.
pub(super) fn add(headers: &mut HeaderMap, warning: &str) {
    let encoded = utf8_percent_encode(&text::clean(warning, WARNING_BYTES_MAX), ENCODED).to_string();
    let value = HeaderValue::from_str(&encoded).expect("percent-encoded text is printable ASCII");
    headers.append(WARNING_HEADER, value);
}

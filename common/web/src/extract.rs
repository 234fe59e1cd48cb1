//! Extractors for axum that reject bad input with a [`Problem`].

use axum::body::Bytes;
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{FromRequest, FromRequestParts, Path, Query, Request};
use axum::http::request::Parts;
use percent_encoding::percent_decode_str;
use serde::de::DeserializeOwned;

use crate::Problem;

/// Extracts a JSON body whatever its content type is, so that `curl -d` works. An invalid body is rejected with a
/// [`Problem`].
#[derive(Debug)]
pub struct Body<T>(pub T);

impl<T: DeserializeOwned, S: Send + Sync> FromRequest<S> for Body<T> {
    type Rejection = Problem;

    async fn from_request(request: Request, state: &S) -> Result<Self, Problem> {
        let bytes = Bytes::from_request(request, state).await.map_err(|error| {
            Problem::new(
                error.status().as_u16(),
                "the body cannot be read",
                format!("{}: send less", error.body_text()),
            )
        })?;

        // Windows PowerShell begins its files with a byte order mark, which RFC 8259 allows a parser to ignore.
        let bytes = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes);
        let mut json = serde_json::Deserializer::from_slice(bytes);
        let value = serde_path_to_error::deserialize(&mut json).map_err(|error| {
            let path = error.path().to_string();
            invalid_input(Some(path).filter(|path| path != "."), &error.into_inner().to_string())
        })?;
        json.end().map_err(|error| invalid_input(None, &error.to_string()))?;

        Ok(Self(value))
    }
}

/// Extracts the parameters of the query string. Invalid parameters are rejected with a [`Problem`].
#[derive(Debug)]
pub struct Parameters<T>(pub T);

impl<T: DeserializeOwned, S: Send + Sync> FromRequestParts<S> for Parameters<T> {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Problem> {
        // The parser would replace such bytes, and so read another name or key than was sent.
        for (name, value) in raw_parameters(parts.uri.query().unwrap_or_default()) {
            parameter_text(&name, value)?;
        }

        let query = Query::from_request_parts(parts, state).await;
        query.map(|Query(value)| Self(value)).map_err(|error: QueryRejection| {
            // The text is "SUMMARY: PARAMETER: REASON", unless the reason itself names the parameter.
            let text = error.body_text();
            let parameter = text.split(": ").nth(1).filter(|name| !name.contains(' '));
            invalid_input(parameter.map(str::to_owned), &text)
        })
    }
}

/// Returns the names and the bytes of the parameters in a query string.
pub fn raw_parameters(query: &str) -> impl Iterator<Item = (String, Vec<u8>)> {
    let decode = |text: &str| percent_decode_str(&text.replace('+', " ")).collect::<Vec<u8>>();
    query.split('&').filter(|pair| !pair.is_empty()).map(move |pair| {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        (String::from_utf8_lossy(&decode(name)).into_owned(), decode(value))
    })
}

/// Returns the bytes of a parameter as text.
pub fn parameter_text(name: &str, value: Vec<u8>) -> Result<String, Problem> {
    String::from_utf8(value).map_err(|_| Problem::invalid_field(name, "it is not UTF-8: encode the text that way"))
}

/// Extracts the single variable segment of a route's path.
#[derive(Debug)]
pub struct Segment(pub String);

impl<S: Send + Sync> FromRequestParts<S> for Segment {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Problem> {
        let segment = Path::from_request_parts(parts, state).await;
        segment
            .map(|Path(text)| Self(text))
            .map_err(|error: PathRejection| invalid_input(None, &error.body_text()))
    }
}

/// Builds the error for input that cannot be parsed. If `field` is `None`, the field's name is taken from a reason such
/// as ``missing field `name` ``.
fn invalid_input(field: Option<String>, reason: &str) -> Problem {
    let quoted = || {
        reason
            .contains("field `")
            .then(|| reason.split('`').nth(1).map(str::to_owned))
            .flatten()
    };
    Problem {
        field: field.or_else(quoted),
        ..Problem::new(400, "not valid", reason)
    }
}

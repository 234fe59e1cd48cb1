//! The filters that quote, encode and hash.

use base64::Engine as _;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE};
use md5::Md5;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use sha2::{Digest as _, Sha224, Sha256, Sha384, Sha512};

use super::texts::plain;
use super::{PureFilter, json, yaml};
use crate::jinja::arguments::Arguments;
use crate::jinja::fault::{Fault, Result, fail};
use crate::jinja::value::Value;
use crate::jinja::{methods, python};

/// The characters that are encoded in a query. In a path, the slash is left too.
const QUERY_ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'_').remove(b'.').remove(b'-').remove(b'~');
const PATH_ENCODED: &AsciiSet = &QUERY_ENCODED.remove(b'/');

pub(super) fn find(name: &str) -> Option<PureFilter> {
    Some(match name {
        "quote" => quote,
        "escape" | "e" => |input, arguments| plain(input, arguments, escape_html),
        "urlencode" => |input, arguments| arguments.bind([]).and_then(|[]| encode_for_url(input)),
        "b64encode" => |input, arguments| Ok(base64_engine(arguments)?.encode(&*python::str(input)?).into()),
        "b64decode" => decode_base64,
        "hash" => |input, arguments| hash(input, arguments.bind(["hashtype"])?[0].text_or("sha1")?),
        "sha1" | "checksum" => |input, arguments| arguments.bind([]).and_then(|[]| hash(input, "sha1")),
        "md5" => |input, arguments| arguments.bind([]).and_then(|[]| hash(input, "md5")),
        "to_json" => json::to_json,
        "to_nice_json" => json::to_nice_json,
        "tojson" => json::to_json_for_html,
        "from_json" => json::from_json,
        "to_yaml" => yaml::to_yaml,
        "to_nice_yaml" => yaml::to_nice_yaml,
        _ => return None,
    })
}

/// Makes a value one word for the shell. Unlike the filter of stacks, it quotes only where necessary.
fn quote(input: &Value, arguments: Arguments) -> Result<Value> {
    let is_safe = |character: char| character.is_ascii_alphanumeric() || "_@%+=:,./-".contains(character);
    plain(input, arguments, |text| match input {
        Value::None => "''".to_owned(),
        _ if !text.is_empty() && text.chars().all(is_safe) => text.to_owned(),
        _ => format!("'{}'", text.replace('\'', r#"'"'"'"#)),
    })
}

fn escape_html(text: &str) -> String {
    let entities = [
        ('&', "&amp;"),
        ('<', "&lt;"),
        ('>', "&gt;"),
        ('"', "&#34;"),
        ('\'', "&#39;"),
    ];
    entities.iter().fold(text.to_owned(), |text, (character, entity)| {
        text.replace(*character, entity)
    })
}

fn encode_for_url(input: &Value) -> Result<Value> {
    let pairs = match input {
        Value::Map(_) => methods::pairs(input.as_entries()?),
        Value::List(_) => input.clone(),
        _ => {
            return Ok(utf8_percent_encode(&python::str(input)?, PATH_ENCODED)
                .to_string()
                .into());
        }
    };
    let encode = |value: &Value| python::str(value).map(|text| utf8_percent_encode(&text, QUERY_ENCODED).to_string());
    let mut query = Vec::new();
    for pair in pairs.items()?.iter() {
        let Value::List(pair) = pair else {
            return Err(pair.mismatch("pairs"));
        };
        let [key, value] = pair.items.as_slice() else {
            fail!("each item must be a pair of a key and a value")
        };
        query.push(format!("{}={}", encode(key)?, encode(value)?));
    }
    Ok(query.join("&").replace("%20", "+").into())
}

fn base64_engine(arguments: Arguments) -> Result<impl base64::Engine> {
    let [encoding, is_for_urls] = arguments.bind(["encoding", "urlsafe"])?;
    if !["utf-8", "utf8"].contains(&encoding.text_or("utf-8")?.to_lowercase().as_str()) {
        return Err(Fault::unsupported("an encoding other than UTF-8"));
    }
    Ok(if is_for_urls.flag_or(false)? {
        BASE64_URL_SAFE
    } else {
        BASE64_STANDARD
    })
}

fn decode_base64(input: &Value, arguments: Arguments) -> Result<Value> {
    let encoded: String = input.as_text()?.split_whitespace().collect();
    let bytes = base64_engine(arguments)?.decode(encoded).ok();
    let text = bytes.and_then(|bytes| String::from_utf8(bytes).ok());
    text.map(Value::from)
        .ok_or_else(|| Fault::invalid("this is not the Base64 of a text in UTF-8"))
}

fn hash(input: &Value, algorithm: &str) -> Result<Value> {
    let text = python::str(input)?;
    let bytes = text.as_bytes();
    Ok(Value::from(match algorithm {
        "md5" => hex::encode(Md5::digest(bytes)),
        "sha1" => hex::encode(ring::digest::digest(&ring::digest::SHA1_FOR_LEGACY_USE_ONLY, bytes)),
        "sha224" => hex::encode(Sha224::digest(bytes)),
        "sha256" => hex::encode(Sha256::digest(bytes)),
        "sha384" => hex::encode(Sha384::digest(bytes)),
        "sha512" => hex::encode(Sha512::digest(bytes)),
        _ => fail!("the hash must be md5, sha1, sha224, sha256, sha384 or sha512"),
    }))
}

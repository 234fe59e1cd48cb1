//! Reads the JSON files of Serf's configuration, which `hearsay agent --serf-config` names, and merges them by Serf's
//! rules: later strings replace earlier ones, lists are appended, tags are merged, and a `true` stays true.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Result, anyhow};
use gossip_node::Tags;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;

use crate::agent::secret_file;
use crate::agent::settings::read_text;
use crate::error::Error;

/// The keys whose value is a secret.
const SECRET_KEYS: [&str; 2] = ["encrypt_key", "rpc_auth"];

/// A JSON object whose values are not parsed yet.
type RawObject = BTreeMap<String, Box<RawValue>>;

/// The values of each key, in the order of the files. Reading a key removes it, so the keys that remain at the end are
/// the unused ones.
#[derive(Default)]
pub(super) struct SerfFiles {
    values: BTreeMap<String, Vec<(KeyLocation, Box<RawValue>)>>,
}

/// The name of a file and of a key in it, with which errors and warnings about that key begin.
#[derive(Debug, Clone)]
pub(super) struct KeyLocation(String);

impl KeyLocation {
    pub(super) fn error(&self, reason: impl Display) -> Error {
        Error::Usage(format!("{}: {reason}", self.0))
    }

    /// Returns a warning that the key is applied differently, as `actual` describes.
    pub(super) fn differs_warning(&self, actual: impl Display) -> String {
        format!("{} is not used as given: {actual}", self.0)
    }

    /// Returns a warning that the key is ignored.
    pub(super) fn no_effect_warning(&self, reason: impl Display) -> String {
        format!("{} has no effect: {reason}", self.0)
    }
}

impl SerfFiles {
    /// Adds a file, or the `*.json` files of a folder in the order of their names. Returns the number of files added.
    pub(super) fn add(&mut self, path: &Path) -> Result<usize, Error> {
        let paths = if path.is_dir() {
            json_files(path)?
        } else {
            vec![path.to_owned()]
        };
        for path in &paths {
            let object = read_object(path)?;
            for (key, value) in object.into_iter().filter(|(_, value)| value.get() != "null") {
                // An empty string sets nothing, and templates often leave one.
                if SECRET_KEYS.contains(&key.to_lowercase().as_str()) && value.get() != r#""""# {
                    secret_file::refuse_if_public(path, &key)?;
                }

                let place = KeyLocation(format!("{}: {}", path.display(), key.escape_debug()));
                self.values.entry(key.to_lowercase()).or_default().push((place, value));
            }
        }
        Ok(paths.len())
    }

    /// Removes a string key, and returns its last value that is not empty.
    pub(super) fn take_string(&mut self, key: &str) -> Result<Option<(KeyLocation, String)>, Error> {
        Ok(self
            .take::<String>(key, "a string in quotes")?
            .into_iter()
            .rfind(|(_, text)| !text.is_empty()))
    }

    /// Removes a Boolean key, and returns the first place that sets it to true, if any. A later file cannot reset it to
    /// false.
    pub(super) fn take_if_true(&mut self, key: &str) -> Result<Option<KeyLocation>, Error> {
        Ok(self
            .take::<bool>(key, "true or false")?
            .into_iter()
            .find_map(|(place, is_set)| is_set.then_some(place)))
    }

    /// Removes a list key, and returns its elements from all files.
    pub(super) fn take_list(&mut self, key: &str) -> Result<Vec<(KeyLocation, String)>, Error> {
        let lists = self
            .take::<Vec<String>>(key, "a list of strings, as in [\"a\", \"b\"]")?
            .into_iter();
        Ok(lists
            .flat_map(|(place, list)| list.into_iter().map(move |text| (place.clone(), text)))
            .collect())
    }

    /// Removes the key `tags`, and returns the last value of each tag.
    pub(super) fn take_tags(&mut self) -> Result<Tags, Error> {
        let mut tags = Tags::new();
        for (place, object) in self.take("tags", "an object, as in {\"role\": \"web\"}")? {
            tags.extend(to_tags(object).map_err(|reason| place.error(reason))?);
        }
        Ok(tags)
    }

    /// Returns the keys that were not read, each with the last place that sets it.
    pub(super) fn into_unused_keys(self) -> impl Iterator<Item = (String, KeyLocation)> {
        self.values
            .into_iter()
            .filter_map(|(key, mut values)| Some((key, values.pop()?.0)))
    }

    /// Removes a key, and parses its value in each file. `expected` describes the type for an error message. The
    /// message does not quote the value, which may be a secret.
    fn take<T: DeserializeOwned>(&mut self, key: &str, expected: &str) -> Result<Vec<(KeyLocation, T)>, Error> {
        let read = |(place, value): (KeyLocation, Box<RawValue>)| match serde_json::from_str(value.get()) {
            Ok(value) => Ok((place, value)),
            Err(_) => Err(place.error(format_args!("it must be {expected}"))),
        };
        self.values.remove(key).into_iter().flatten().map(read).collect()
    }
}

/// Reads Serf's `tags_file`. A file that does not exist yet counts as having no tags.
pub(super) fn read_tags(path: &Path) -> Result<Tags, Error> {
    if hearsay_base::stored::is_missing(path) {
        return Ok(Tags::new());
    }
    to_tags(read_object(path)?).map_err(|reason| Error::Usage(format!("{}: {reason:#}", path.display())))
}

/// Converts a JSON object into tags. Numbers and Booleans become their literal text, and null becomes an empty string.
fn to_tags(object: RawObject) -> Result<Tags> {
    let tag = |(key, value): (String, Box<RawValue>)| match serde_json::from_str::<Option<String>>(value.get()) {
        Ok(text) => Ok((key, text.unwrap_or_default())),
        Err(_) if value.get().starts_with(['[', '{', '"']) => Err(anyhow!("the tag {key:?} must be a string")),
        Err(_) => Ok((key, value.get().to_owned())),
    };
    object.into_iter().map(tag).collect()
}

/// Returns the `*.json` files of a folder, sorted by name.
fn json_files(folder: &Path) -> Result<Vec<PathBuf>, Error> {
    let paths = fs::read_dir(folder).and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    let mut paths: Vec<PathBuf> =
        paths.map_err(|error| Error::Usage(format!("cannot read {}: {error}", folder.display())))?;

    paths.retain(|path| path.as_os_str().as_encoded_bytes().ends_with(b".json") && !path.is_dir());
    paths.sort();
    Ok(paths)
}

/// Reads a file with one JSON object. A syntax error is reported with its likely cause.
fn read_object(path: &Path) -> Result<RawObject, Error> {
    let text = read_text(path)?;
    serde_json::from_str::<Option<RawObject>>(&text)
        .map(Option::unwrap_or_default)
        .map_err(|error| {
            let reason = match text.trim_start().chars().next() {
                Some('{' | '/') => format!("{error}. Serf's files are plain JSON, without comments or trailing commas"),
                None => "the file is empty: write {} into it, or remove it".to_owned(),
                _ => {
                    "expected a JSON object in { }. TOML belongs to --config, a list of keys to keyring_file".to_owned()
                }
            };
            Error::Usage(format!("{}:{}: {reason}", path.display(), error.line()))
        })
}

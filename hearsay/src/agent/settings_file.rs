//! Reads the TOML file of `hearsay agent --config`.
//!
//! Any value may also be written as a string in the syntax of its flag. Errors name the line and, where possible, the
//! likely cause.

use std::path::Path;

use gossip_node::Config;
use serde::Deserialize as _;
use toml::Spanned;
use toml::de::{DeTable, DeValue, Deserializer};

use super::secret_file;
use super::settings::{PROGRAM_KEYS, ProgramSettings, Settings, keys, read_text};
use crate::error::Error;

/// A problem in the file: its byte offset, if that is known, and its description.
type FileProblem = (Option<usize>, String);

/// The settings whose value is a secret. That of `server` is a join token.
const SECRET_KEYS: [&str; 2] = ["token", "server"];

/// Keys of Serf's configuration, each with the setting of Hearsay that takes its place.
const SERF_EQUIVALENTS: [(&str, &str); 11] = [
    ("node_name", "name"),
    ("start_join", "join"),
    ("retry_join", "join"),
    ("encrypt_key", "keyring"),
    ("keyring_file", "keyring"),
    ("rpc_addr", "serf_rpc"),
    ("rpc_auth", "token"),
    ("log_level", "log"),
    ("profile", "protocol"),
    ("snapshot_path", "data"),
    ("event_handlers", "serf_config"),
];

pub(super) fn read(path: &Path) -> Result<Settings, Error> {
    let name = path.display();
    if path.is_dir() {
        return Err(Error::Usage(format!(
            "{name} is a folder: name a TOML file, or Serf's folder with --serf-config"
        )));
    }

    let text = read_text(path)?;
    if text.trim_start().starts_with('{') {
        return Err(Error::Usage(format!(
            "{name} is JSON, not TOML: pass Serf's configuration with --serf-config"
        )));
    }

    let line_number = |offset: usize| 1 + text.bytes().take(offset).filter(|&byte| byte == b'\n').count();
    let locate = |(offset, reason): FileProblem| {
        let line = offset.map(|offset| format!(":{}", line_number(offset)));
        format!("{name}{}: {}", line.unwrap_or_default(), reason.replace('\n', " "))
    };

    let (mut settings, warnings) = parse(&text).map_err(|problem| Error::Usage(locate(problem)))?;
    if let Some(secret) = SECRET_KEYS.iter().find(|key| settings.explicit_keys.contains(**key)) {
        secret_file::refuse_if_public(path, secret)?;
    }

    settings.warnings.extend(warnings.into_iter().map(locate));
    Ok(settings)
}

/// Parses the file's text. Returns the settings, and warnings about entries that are valid but probably mistakes.
fn parse(text: &str) -> Result<(Settings, Vec<FileProblem>), FileProblem> {
    let to_problem = |error: toml::de::Error| (error.span().map(|span| span.start), error.message().to_owned());
    let table = DeTable::parse(text).map_err(|error| add_likely_cause(to_problem(error), text))?;
    let span = table.span();

    // The program's own keys are separated from the rest, because the library refuses keys that it does not know.
    let mut program_table = DeTable::new();
    let mut library_table = DeTable::new();
    let mut given = Vec::new();
    let mut flag_texts = Vec::new();
    let mut warnings = Vec::new();

    for (key, mut value) in table.into_inner() {
        let offset = Some(key.span().start);
        let name = setting_named(key.get_ref()).ok_or_else(|| (offset, unknown_key_message(key.get_ref())))?;
        given.push(name);

        match (name, value.get_mut()) {
            ("tags" | "initial_state", DeValue::Table(tags)) => {
                let role = if name == "tags" { "a tag" } else { "a key of the state" };
                refuse_misplaced_secrets(tags, role)?;
                warnings.extend(misplaced_settings(tags, role));
                if let Some((key, _)) = tags.iter().find(|(_, value)| value.get_ref().is_table()) {
                    let reason = "is text, not a table: put a name with dots in quotes, as in \"a.b\" = \"c\"";
                    return Err((Some(key.span().start), format!("{role} {reason}")));
                }
                tags.iter_mut().for_each(|(_, value)| stringify_scalar(value, text));
            }
            ("protocol", DeValue::Table(table)) => {
                if let Some(problem) = misplaced_settings(table, "part of [protocol]").next() {
                    return Err(problem);
                }
            }
            ("name" | "network" | "token", _) => stringify_scalar(&mut value, text),
            _ => {}
        }

        if let Some(text) = flag_text(name, value.get_ref()) {
            flag_texts.push((offset, name, text));
        } else if PROGRAM_KEYS.iter().any(|(known, _)| *known == name) {
            program_table.insert(key, value);
        } else {
            library_table.insert(key, value);
        }
    }

    let read = |table| Deserializer::from(Spanned::new(span.clone(), table));
    let mut settings = Settings {
        program: ProgramSettings::deserialize(read(program_table)).map_err(to_problem)?,
        config: Config::deserialize(read(library_table)).map_err(to_problem)?,
        explicit_keys: given.into_iter().collect(),
        warnings: Vec::new(),
    };

    for (offset, name, text) in flag_texts {
        settings
            .set(name, &text)
            .map_err(|reason| (offset, format!("{name}: {reason:#}")))?;
    }
    Ok((settings, warnings))
}

/// Adds the likely cause to a syntax error, such as a character from a web page that looks like a space or a quote.
fn add_likely_cause((offset, reason): FileProblem, text: &str) -> FileProblem {
    let rest_of_line = offset
        .and_then(|offset| text.get(offset..)?.lines().next())
        .unwrap_or_default();
    let lookalike = rest_of_line
        .chars()
        .find(|&c| !c.is_ascii() && (c.is_whitespace() || "‘’“”„\u{200b}".contains(c)));

    match lookalike {
        Some(c) => (
            offset,
            format!("{reason}: replace U+{:04X} with a plain space or quote", u32::from(c)),
        ),
        None if reason.contains("leading zero") => (offset, format!("{reason}: put the value in quotes")),
        None if text.lines().any(|line| line.starts_with("```")) => (
            offset,
            format!("{reason}: remove the lines with ```, which belong to Markdown"),
        ),
        None => (offset, reason),
    }
}

/// Returns a value as the text of its flag, if it is written that way: as a string, or as a list of strings for `tags`
/// and `initial_state`.
fn flag_text(name: &str, value: &DeValue<'_>) -> Option<String> {
    match value {
        DeValue::String(text) => Some(text.to_string()),
        DeValue::Array(tags) if name == "tags" || name == "initial_state" => Some(
            tags.iter()
                .map(|tag| tag.get_ref().as_str())
                .collect::<Option<Vec<_>>>()?
                .join(","),
        ),
        _ => None,
    }
}

/// Replaces a number, Boolean or date by a string with its literal text in the file, so that `1.10` stays `1.10`.
fn stringify_scalar<'a>(value: &mut Spanned<DeValue<'a>>, text: &'a str) {
    if !matches!(
        value.get_ref(),
        DeValue::String(_) | DeValue::Array(_) | DeValue::Table(_)
    ) {
        *value.get_mut() = DeValue::String(text[value.span()].into());
    }
}

/// Finds the keys in a table that are names of top-level settings. `role` says what such a key means inside the table.
///
/// This mistake is easy to make, because a line that is appended to a TOML file belongs to the file's last table.
fn misplaced_settings(table: &DeTable<'_>, role: &str) -> impl Iterator<Item = FileProblem> {
    table
        .keys()
        .filter(|key| intended_setting(key.get_ref()).is_some())
        .map(move |key| {
            let reason = format!(
                "`{}` is {role} here: if you mean the setting, move it above all tables",
                key.get_ref()
            );
            (Some(key.span().start), reason)
        })
}

/// Fails if a table that all members see has a key which is a secret setting, or one that protects the agent.
fn refuse_misplaced_secrets(table: &DeTable<'_>, role: &str) -> Result<(), FileProblem> {
    for (key, value) in table {
        let is_misplaced = match intended_setting(key.get_ref()) {
            // `server` is a plausible tag, unless its value is a join token.
            Some("server") => value
                .get_ref()
                .as_str()
                .is_some_and(|text| text.starts_with("hearsay1:")),
            Some(name) => ["token", "keyring"].contains(&name) || name.starts_with("tls_"),
            None => false,
        };
        if is_misplaced {
            let name = key.get_ref();
            let reason = format!("`{name}` is {role} here, which all members would see: move it above all tables");
            return Err((Some(key.span().start), reason));
        }
    }
    Ok(())
}

/// Returns the name of the setting that is spelt exactly as `key`, if there is one.
fn setting_named(key: &str) -> Option<&'static str> {
    keys().map(|(name, _)| name).find(|name| *name == key)
}

/// Returns the setting that a key probably means, if the key is another spelling of it or Serf's name for it.
fn intended_setting(key: &str) -> Option<&'static str> {
    let key = key.to_lowercase().replace('-', "_");
    setting_named(&key).or_else(|| {
        SERF_EQUIVALENTS
            .iter()
            .find(|(serf, _)| *serf == key)
            .map(|(_, name)| *name)
    })
}

/// Returns the error message for an unknown key.
fn unknown_key_message(key: &str) -> String {
    match intended_setting(key) {
        Some(name) => format!("there is no setting `{key}`: see `{name}` in \"hearsay agent --help\""),
        None => format!("there is no setting `{key}`: \"hearsay agent --help\" lists them, and tags go below [tags]"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_below_a_table_that_all_members_see_is_refused() {
        for table in ["tags", "initial_state"] {
            for line in [
                "token = 's3cret'",
                "rpc_auth = 's3cret'",
                "keyring = 'k'",
                "tls_key = 'k'",
            ] {
                let (_, reason) = parse(&format!("[{table}]\n{line}")).unwrap_err();
                assert!(
                    reason.contains("move it above") && !reason.contains("s3cret"),
                    "{reason}"
                );
            }
        }

        #[cfg(feature = "tasks")]
        assert!(parse("[tags]\nserver = 'hearsay1:x'").is_err());
        assert!(parse("[tags]\nserver = 'web'").is_ok() && parse("tags = 'token=7'").is_ok());
    }

    #[test]
    fn a_file_in_utf_16_has_the_same_settings_and_lines() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let read_utf_16 = |text: &str| {
            let bytes: Vec<u8> = format!("\u{feff}{text}")
                .encode_utf16()
                .flat_map(u16::to_le_bytes)
                .collect();
            std::fs::write(&file, bytes).unwrap();
            read(file.path())
                .map(|settings| settings.config.name)
                .map_err(|error| error.to_string())
        };

        assert_eq!(read_utf_16("# Küche\r\nname = \"n1\"\r\n"), Ok(Some("n1".to_owned())));
        assert!(read_utf_16("# Küche\r\nnam = 1\r\n").is_err_and(|error| error.contains(":2: ")));
    }
}

//! Reads and rewrites the file with the keys that encrypt an agent's datagrams.
//!
//! Each line has the id of a key (0 to 255) and 64 hexadecimal digits. The first key encrypts, and all of them decrypt.
//! `#` begins a comment. A line `plain accepted` or `plain sent` allows unencrypted datagrams while encryption is
//! introduced; see [`gossip_core::Plain`].
//!
//! ```text
//! # openssl rand -hex 32
//! 2 9f0c…
//! 1 41b7…
//! ```
//!
//! With the feature `serf`, the file may have Serf's format instead: a JSON list of keys in Base64.
//!
//! The file may be in UTF-8, or in UTF-16 with a byte order mark, and may have any line endings.

#[cfg(feature = "serf")]
mod json;

use std::io;
#[cfg(unix)]
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use gossip_core::keyring::KEY_LEN;
use gossip_core::{Key, Keyring, KeyringError, Plain};
use thiserror::Error;

use crate::file;

/// The maximum size of a key file, in bytes. A full keyring is far shorter.
const FILE_BYTES_MAX: u64 = 64 << 10;

/// An error in reading a key file. It never contains any part of a secret.
#[derive(Debug, Error)]
#[error("{}{}: {problem}", file.display(), line.map_or_default(|line| format!(":{line}")))]
pub struct KeyringFileError {
    file: PathBuf,
    line: Option<usize>,
    problem: KeyFileProblem,
}

#[derive(Debug, Error)]
#[cfg_attr(not(unix), allow(dead_code))]
enum KeyFileProblem {
    #[error("cannot be read: {0}")]
    Unreadable(#[from] io::Error),
    #[error("others can read it (mode {0:03o}); keys are secret: chmod 600, or 640 if it belongs to root")]
    NotPrivate(u32),
    #[error("others can change it (mode {0:03o}): chmod 600")]
    Writable(u32),
    #[error(
        "cannot be read by user {0}: permission denied. Give it to this user, or to root and \
         this user's group with mode 440 (Kubernetes: fsGroup)"
    )]
    Denied(u32),
    #[error("belongs to user {0}, who can change it: only root and the user of this program may own it")]
    Foreign(u32),
    #[cfg(feature = "serf")]
    #[error("key {0}: {1}")]
    Key(usize, String),
    #[error("{0}")]
    Syntax(&'static str),
    #[error("{0}")]
    Keys(#[from] KeyringError),
}

/// The user whose key files an agent also trusts when it runs as root.
#[cfg(unix)]
const SERVICE_USER: &str = "hearsay";

/// Reads a keyring from a file that other users cannot access.
///
/// The file must belong to root or to the user of this process. If the process runs as root, the file may also belong
/// to the user `hearsay`. A file that belongs to root may be readable by its group. On a read-only mount, which is how
/// Kubernetes mounts a Secret, it may be readable by everybody. On Windows, access rights are not checked.
///
/// # Errors
/// If the file is unreadable, not private or malformed. The error names the line where there is one.
pub fn read(path: &Path) -> Result<Keyring, KeyringFileError> {
    KeyFile::read(path, AllowedReaders::Trusted).map(|file| file.keyring)
}

/// The policy for the permissions of a key file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AllowedReaders {
    /// The file must be private, as [`read`] describes.
    Trusted,
    /// The file's group may read and write it. On a read-only mount, everybody may read it.
    Group,
}

/// The contents of a key file.
pub(crate) struct KeyFile {
    pub(crate) keyring: Keyring,
    /// The original text, which determines the format and the comments of a rewritten file.
    text: String,
}

impl KeyFile {
    pub(crate) fn read(path: &Path, readers: AllowedReaders) -> Result<Self, KeyringFileError> {
        let file_error = |line, problem| KeyringFileError { file: path.to_owned(), line, problem };
        let text = read_private(path, readers).map_err(|problem| file_error(None, problem))?;
        let keyring = parse(&text).map_err(|(line, problem)| file_error(line, problem))?;
        Ok(Self { keyring, text })
    }

    /// Returns a placeholder with one key, for a file in Serf's format that has not been written yet.
    pub(crate) fn unsaved(key: Key) -> Self {
        let keyring = Keyring::new(&[key]).expect("one key is a keyring");
        Self { keyring, text: "[]".to_owned() }
    }

    /// Returns true if the file's format stores the ids of keys. Serf's format does not.
    pub(crate) fn stores_ids(&self) -> bool {
        !is_json(&self.text)
    }

    /// Returns the file's text with its keys replaced by `keyring`, or `None` if the format cannot represent that
    /// keyring.
    pub(crate) fn rewrite(&self, keyring: &Keyring) -> Option<String> {
        let text = match &self.text {
            #[cfg(feature = "serf")]
            text if is_json(text) => json::write(keyring),
            text => rewrite_lines(text, keyring),
        };

        // Parsing the text again reveals anything that the format loses, such as an id.
        let round_trips = text.len() as u64 <= FILE_BYTES_MAX && parse(&text).is_ok_and(|read| read == *keyring);
        round_trips.then_some(text)
    }
}

/// Replaces the keys in a text of the line-based format. All lines without a key are kept and come first. A key that
/// stays keeps its line, including the comment.
fn rewrite_lines(text: &str, keyring: &Keyring) -> String {
    let lines: Vec<_> = text.lines().map(|line| (line, parse(line).ok())).collect();
    let line_of = |key: &Key| {
        let old = lines
            .iter()
            .find(|(_, parsed)| parsed.as_ref().is_some_and(|parsed| parsed.keys().contains(key)));
        let digits: String = key.secret().iter().map(|byte| format!("{byte:02x}")).collect();
        old.map_or_else(|| format!("{} {digits}\n", key.id()), |(line, _)| format!("{line}\n"))
    };

    let keyless_lines = lines
        .iter()
        .filter(|(_, parsed)| parsed.is_none())
        .map(|(line, _)| format!("{line}\n"));
    keyless_lines.chain(keyring.keys().iter().map(line_of)).collect()
}

/// Returns the text of a file, if its permissions obey the policy.
#[cfg(unix)]
fn read_private(path: &Path, readers: AllowedReaders) -> Result<String, KeyFileProblem> {
    let user = rustix::process::geteuid().as_raw();
    let file = file::open(path).map_err(|error| match error.kind() {
        io::ErrorKind::PermissionDenied => KeyFileProblem::Denied(user),
        _ => error.into(),
    })?;

    let metadata = file.metadata()?;
    let read_passwd = || std::fs::read_to_string("/etc/passwd").unwrap_or_default();
    if !may_own(metadata.uid(), user, read_passwd) {
        return Err(KeyFileProblem::Foreign(metadata.uid()));
    }

    let mode = metadata.mode() & 0o777;
    check_mode(mode, metadata.uid(), crate::os::is_mounted_read_only(&file), readers)?;

    Ok(hearsay_base::text::read(file, FILE_BYTES_MAX)?)
}

#[cfg(not(unix))]
fn read_private(path: &Path, _readers: AllowedReaders) -> Result<String, KeyFileProblem> {
    Ok(hearsay_base::text::read(file::open(path)?, FILE_BYTES_MAX)?)
}

/// Checks that a file's mode grants no more access than `readers` allows for its owner.
#[cfg(unix)]
fn check_mode(
    mode: u32,
    owner: u32,
    is_mounted_read_only: bool,
    readers: AllowedReaders,
) -> Result<(), KeyFileProblem> {
    let allowed = match (readers, owner) {
        (AllowedReaders::Group, _) if is_mounted_read_only => 0o775,
        (AllowedReaders::Group, _) => 0o770,
        (AllowedReaders::Trusted, 0) if is_mounted_read_only => 0o755,
        (AllowedReaders::Trusted, 0) => 0o750,
        (AllowedReaders::Trusted, _) => 0o700,
    };

    match mode & !allowed {
        0 => Ok(()),
        excess if excess & 0o055 == 0 => Err(KeyFileProblem::Writable(mode)),
        _ => Err(KeyFileProblem::NotPrivate(mode)),
    }
}

/// Returns true if an agent that runs as `user` accepts a file that belongs to `owner`. `read_passwd` returns the
/// contents of `/etc/passwd`.
#[cfg(unix)]
fn may_own(owner: u32, user: u32, read_passwd: impl FnOnce() -> String) -> bool {
    let is_service_user = |line: &str| {
        let mut fields = line.split(':');
        fields.next() == Some(SERVICE_USER) && fields.nth(1).and_then(|id| id.parse().ok()) == Some(owner)
    };
    owner == 0 || owner == user || (user == 0 && read_passwd().lines().any(is_service_user))
}

fn is_json(text: &str) -> bool {
    text.lines().any(|line| line.trim_start().starts_with(['[', '{']))
}

/// Parses a key file of either format. An error has the line number, if it concerns a single line.
fn parse(text: &str) -> Result<Keyring, (Option<usize>, KeyFileProblem)> {
    if is_json(text) {
        #[cfg(feature = "serf")]
        return json::parse(text);
        #[cfg(not(feature = "serf"))]
        return Err((
            None,
            KeyFileProblem::Syntax("Serf's JSON needs the feature `serf` of gossip-node"),
        ));
    }

    let mut keys = Vec::new();
    let mut plain = None;
    for (number, line) in (1..).zip(text.lines()) {
        let syntax = |problem| (Some(number), KeyFileProblem::Syntax(problem));
        if !text.contains('\n') && line.trim().contains('\r') {
            return Err(syntax("lines end with CR alone: save the file with LF or CRLF"));
        }

        let line = line.split('#').next().unwrap_or_default().trim();
        if line.is_empty() {
            continue;
        }

        let Some((first, second)) = line.split_once(char::is_whitespace) else {
            return Err(syntax(
                "a line is an id and a key, or `plain` and a word; a key of Serf is written [\"KEY\"]",
            ));
        };
        let second = second.trim_start();

        if first == "plain" {
            let rule = match second {
                "refused" => Plain::Refused,
                "accepted" => Plain::Accepted,
                "sent" => Plain::Sent,
                _ => return Err(syntax("`plain` is followed by refused, accepted or sent")),
            };
            if plain.replace(rule).is_some() {
                return Err(syntax("`plain` appears a second time"));
            }
            continue;
        }

        let id = first
            .parse()
            .map_err(|_| syntax("the id of a key is a number from 0 to 255"))?;
        let secret = parse_secret(second).ok_or_else(|| syntax("a key is 64 hexadecimal digits"))?;
        if keys.iter().any(|key: &Key| key.id() == id) {
            return Err(syntax("the id of this key was used above"));
        }
        keys.push(Key::new(id, secret));
    }

    let keyring = Keyring::new(&keys).map_err(|error| (None, error.into()))?;
    Ok(keyring.with_plain(plain.unwrap_or_default()))
}

/// Decodes a secret from exactly 64 hexadecimal digits.
fn parse_secret(digits: &str) -> Option<[u8; KEY_LEN]> {
    let mut secret = [0; KEY_LEN];
    if digits.len() != 2 * KEY_LEN {
        return None;
    }

    for (byte, &[high, low]) in secret.iter_mut().zip(digits.as_bytes().as_chunks().0) {
        let digit = |digit: u8| char::from(digit).to_digit(16);
        *byte = (digit(high)? << 4 | digit(low)?) as u8;
    }
    Some(secret)
}

#[cfg(all(test, unix))]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    fn key(id: u8, byte: u8) -> Key {
        Key::new(id, [byte; KEY_LEN])
    }

    #[test]
    fn a_file_of_keys_is_read_in_order() {
        let text = format!(
            "# ours\n\n7 {}\n 200\t{}  # former\nplain accepted\n",
            "aB".repeat(32),
            "01".repeat(32)
        );
        let expected = Keyring::new(&[key(7, 0xab), key(200, 1)])
            .unwrap()
            .with_plain(Plain::Accepted);
        assert_eq!(parse(&text).unwrap(), expected);

        for (word, plain) in [("refused", Plain::Refused), ("sent", Plain::Sent)] {
            let text = format!("plain {word}\n7 {}", "ab".repeat(32));
            assert_eq!(
                parse(&text).unwrap(),
                Keyring::new(&[key(7, 0xab)]).unwrap().with_plain(plain)
            );
        }

        let text = format!("0 {}", "00".repeat(32));
        assert_eq!(
            parse(&text).unwrap(),
            Keyring::new(&[key(0, 0)]).unwrap(),
            "plain is refused unless it is said"
        );
    }

    #[test]
    fn errors_name_the_line_and_never_the_secret() {
        let good = "5a".repeat(32);
        for (text, line, part) in [
            (format!("1 {good}\n2\n"), Some(2), "an id and a key"),
            (format!("\n256 {good}"), Some(2), "0 to 255"),
            (format!("1 {}", &good[1..]), Some(1), "64 hexadecimal"),
            (format!("1 {good} 5a"), Some(1), "64 hexadecimal"),
            (format!("1 {}g", &good[1..]), Some(1), "64 hexadecimal"),
            (format!("1 {}é", &good[2..]), Some(1), "64 hexadecimal"),
            (format!("1 {good}\n#\n1 {good}"), Some(3), "used above"),
            (format!("1 {good}\nplain text"), Some(2), "refused, accepted or sent"),
            (format!("plain sent\n1 {good}\nplain sent"), Some(3), "second time"),
            ("# nothing".to_owned(), None, "at least one key"),
            ((0..17).map(|id| format!("{id} {good}\n")).collect(), None, "17 keys"),
        ] {
            let (at, problem) = parse(&text).expect_err(&text);
            let problem = problem.to_string();
            assert!(at == line && problem.contains(part), "{text:?}: {at:?} {problem}");
            assert!(!problem.contains("5a5a"));
        }
    }

    #[test]
    fn a_file_of_another_user_is_refused() {
        let users = || "root:x:0:0::/:/bin/sh\nhearsay-2:x:7:7::/:\nhearsay:x:99:98::/:\n".to_owned();
        for (owner, user, expected) in [
            (0, 0, true),
            (0, 1000, true),
            (1000, 1000, true),
            (1000, 0, false),
            (1001, 1000, false),
            (99, 0, true),
            (98, 0, false),
            (7, 0, false),
            (99, 1000, false),
        ] {
            assert_eq!(may_own(owner, user, users), expected, "a file of {owner} for {user}");
        }

        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("keys");
        std::fs::write(&path, format!("1 {}\n", "5a".repeat(32))).unwrap();
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600)).unwrap();

        // Changing the owner needs privileges, so this part is skipped without them.
        if std::os::unix::fs::chown(&path, Some(54_321), None).is_ok() {
            let error = read(&path).unwrap_err().to_string();
            assert!(error.contains("keys: belongs to user 54321"), "{error}");
        }
    }

    #[test]
    fn the_modes_of_a_kubernetes_secret_are_accepted() {
        for (mode, owner, is_read_only, expected) in [
            (0o440, 0, false, true),
            (0o644, 0, true, true),
            (0o644, 0, false, false),
            (0o660, 0, false, false),
            (0o666, 0, true, false),
            (0o440, 1000, false, false),
            (0o644, 1000, true, false),
        ] {
            assert_eq!(
                check_mode(mode, owner, is_read_only, AllowedReaders::Trusted).is_ok(),
                expected,
                "{mode:o} {owner}"
            );
        }

        assert!(check_mode(0o660, 1000, false, AllowedReaders::Group).is_ok());
        assert!(check_mode(0o644, 1000, true, AllowedReaders::Group).is_ok());
        assert!(check_mode(0o644, 1000, false, AllowedReaders::Group).is_err());
        assert!(check_mode(0o666, 1000, false, AllowedReaders::Group).is_err());
    }

    #[test]
    fn a_rewritten_file_keeps_its_comments() {
        let [one, two, three] = ["01", "02", "03"].map(|digits| digits.repeat(32));
        let text = format!("# ours\n1 {one} # May\n2 {two} # June\n");
        let keyring = Keyring::new(&[key(2, 2), key(3, 3)]).unwrap();
        assert_eq!(
            rewrite_lines(&text, &keyring),
            format!("# ours\n2 {two} # June\n3 {three}\n")
        );
    }

    #[test]
    fn a_file_that_others_can_read_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("keys");
        std::fs::write(&path, format!("1 {}\n", "5a".repeat(32))).unwrap();

        for (mode, refused) in [(0o644, true), (0o604, true), (0o600, false), (0o400, false)] {
            std::fs::set_permissions(&path, std::fs::Permissions::from_mode(mode)).unwrap();
            match read(&path) {
                Ok(_) => assert!(!refused, "mode {mode:o}"),
                Err(error) => {
                    let error = error.to_string();
                    assert!(
                        refused && error.contains("keys: others can read") && error.contains("chmod 600"),
                        "{error}"
                    );
                }
            }
        }

        let error = read(&dir.path().join("none")).unwrap_err().to_string();
        assert!(error.contains("none: cannot be read"), "{error}");
    }
}

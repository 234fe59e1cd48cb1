//! Reads a stack from its tar archive, and validates it.
//!
//! A stack has the manifest `stack.toml`, and scripts and templates for each role, such as `primary` or `replica`.

use std::collections::BTreeMap;
use std::io::{self, BufRead, Read};
use std::path::Component;

use anyhow::{Context, Result, anyhow, bail};
use flate2::bufread::MultiGzDecoder;
use hearsay_control::services::Script;
use hearsay_control::services::stack::{CLIENT_TEMPLATES, Manifest, Role, SHARED_SCRIPTS};
use tar::{Archive, EntryType};

/// The maximum size of an uncompressed stack, in bytes. The software itself belongs in a package, not in the stack.
pub(crate) const STACK_BYTES_MAX: u64 = 16 << 20;

const MANIFEST_FILE: &str = "stack.toml";

/// The basic scripts of a role, of which the first two are required. A stack that declares `format = 2` may have
/// further optional scripts.
const BASIC_SCRIPTS: [&str; 5] = ["run.sh", "check.sh", "install.sh", "init.sh", "safe.sh"];

/// The content of each file by its path. The content of a link is `None`.
type StackFiles = BTreeMap<String, Option<Vec<u8>>>;

/// The manifest and the files of a stack.
#[derive(Debug)]
pub(crate) struct StackFolder {
    pub(crate) manifest: Manifest,
    files: StackFiles,
}

/// A template of a role.
pub(super) struct Template<'a> {
    /// The template's path in the stack.
    pub(super) path: &'a str,
    /// The path of the rendered file.
    pub(super) target: &'a str,
    pub(super) source: String,
}

impl StackFolder {
    /// Reads a plain or gzipped archive, and validates everything except the content of the templates.
    pub(crate) fn read(archive: impl BufRead) -> Result<Self> {
        let files = unpack(archive).context("cannot read the stack's archive")?;
        if !files.contains_key(MANIFEST_FILE) {
            return Err(missing_file_error(&files, MANIFEST_FILE));
        }

        let source = decode_text(MANIFEST_FILE, files[MANIFEST_FILE].as_deref())?;
        let mut manifest: Manifest = toml::from_str(&source).map_err(|error: toml::de::Error| {
            let line = error
                .span()
                .map_or(1, |span| source[..span.start].matches('\n').count() + 1);
            anyhow!("{MANIFEST_FILE}:{line}: {}", error.message())
        })?;

        let mut optional = Script::ALL.to_vec();
        optional.retain(|script| manifest.format >= Some(script.format()));
        let shared_prefix = format!("{SHARED_SCRIPTS}/");
        let shares_scripts = manifest.format >= Some(3) && files.keys().any(|path| path.starts_with(&shared_prefix));
        for role in &mut manifest.roles {
            if !role.scripts.is_empty() || role.shared_scripts {
                let key = if role.shared_scripts {
                    "shared_scripts"
                } else {
                    "scripts"
                };
                bail!(
                    "{MANIFEST_FILE}: `{key}` follows from the files of {}: remove it",
                    role.name
                );
            }

            role.shared_scripts = shares_scripts;
            role.scripts = optional
                .iter()
                .copied()
                .filter(|script| has_script(&files, role, script.file()))
                .collect();
        }

        manifest.check().context(MANIFEST_FILE)?;
        for role in &manifest.roles {
            check_role(&files, role, &optional, manifest.format)?;
        }
        for (path, content) in files.iter().filter(|(path, _)| path.ends_with(".sh")) {
            hearsay_base::text::check_script(path, content.as_deref().unwrap_or_default())
                .map_err(|error| anyhow!(error))?;
        }

        Ok(Self { manifest, files })
    }

    /// Returns a warning for each optional script that is ignored because the stack declares an earlier format.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let role_scripts = self
            .manifest
            .roles
            .iter()
            .flat_map(|role| Script::ALL.iter().map(move |script| (role, *script)));
        let ignored =
            role_scripts.filter(|(role, script)| has_script(&self.files, role, script.file()) && !role.has(*script));
        ignored
            .map(|(role, script)| {
                let (file, format) = (script.file(), script.format());
                format!(
                    "{}/{file} runs only with `format = {format}` in {MANIFEST_FILE}",
                    role.name
                )
            })
            .collect()
    }

    /// Returns the templates that all roles share, and those of `role`. A role's template replaces a shared one with
    /// the same name.
    pub(super) fn templates(&self, role: &str) -> Result<Vec<Template<'_>>> {
        self.templates_in(&["templates/", &format!("{role}/templates/")])
    }

    /// Returns the templates of the clients' settings.
    pub(super) fn client_templates(&self) -> Result<Vec<Template<'_>>> {
        if self.manifest.format < Some(4) {
            return Ok(Vec::new());
        }
        self.templates_in(&[&format!("{CLIENT_TEMPLATES}/")])
    }

    /// Returns the templates in some folders. One in a later folder replaces an earlier one with the same name.
    fn templates_in(&self, folders: &[&str]) -> Result<Vec<Template<'_>>> {
        let mut templates = BTreeMap::new();
        for folder in folders {
            for (path, content) in &self.files {
                // Skip the hidden files and backups that editors and file managers leave behind.
                let is_ignored = |name: &str| (name.starts_with('.') && !name.ends_with(".j2")) || name.ends_with('~');
                let Some(name) = path.strip_prefix(folder).filter(|name| !is_ignored(name)) else {
                    continue;
                };

                let target = name
                    .strip_suffix(".j2")
                    .filter(|target| !target.is_empty() && !target.ends_with('/'));
                let target =
                    target.with_context(|| format!("{path} is no template: end its name with `.j2`, or move it"))?;
                let source = decode_text(path, content.as_deref())?;
                templates.insert(target, Template { path, target, source });
            }
        }

        Ok(templates.into_values().collect())
    }
}

/// Returns whether the role has a script of this name, in its own folder or among the shared scripts.
fn has_script(files: &StackFiles, role: &Role, script: &str) -> bool {
    let is_in = |folder: &str| files.contains_key(&format!("{folder}/{script}"));
    is_in(&role.name) || (role.shared_scripts && is_in(SHARED_SCRIPTS))
}

/// Returns the bytes of a tar archive, decompressed if it is gzipped. Fails if they exceed `STACK_BYTES_MAX`.
pub(crate) fn decompress(mut archive: impl BufRead) -> io::Result<Vec<u8>> {
    let is_gzip = archive.fill_buf()?.starts_with(b"\x1f\x8b");
    let source: Box<dyn Read> = if is_gzip {
        Box::new(MultiGzDecoder::new(archive))
    } else {
        Box::new(archive)
    };
    let mut bytes = Vec::new();
    source.take(STACK_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > STACK_BYTES_MAX {
        let limit = STACK_BYTES_MAX >> 20;
        return Err(io::Error::other(format!(
            "it has more than {limit} MiB. Give the software as a package"
        )));
    }
    Ok(bytes)
}

fn unpack(archive: impl BufRead) -> io::Result<StackFiles> {
    let bytes = decompress(archive)?;
    let mut files = BTreeMap::new();
    let not_tar = |_| io::Error::other("it is no tar archive. Pack it with `tar -czf FILE -C FOLDER .`");
    for entry in Archive::new(bytes.as_slice()).entries()? {
        let mut entry = entry.map_err(not_tar)?;
        let path = entry.path()?.into_owned();
        let parts = path
            .components()
            .filter(|&part| part != Component::CurDir)
            .map(|part| match part {
                Component::Normal(name) => Ok(name.to_string_lossy().into_owned()),
                _ => Err(io::Error::other(format!("{} leads out of the folder", path.display()))),
            });
        let name = parts.collect::<io::Result<Vec<_>>>()?.join("/");

        // The tar of macOS stores a file's attributes as `._NAME`. That name still ends with .j2 or .sh, so the entry
        // would be mistaken for a template or a script.
        let is_apple_double = path
            .file_name()
            .is_some_and(|name| name.as_encoded_bytes().starts_with(b"._"));
        if is_apple_double {
            continue;
        }

        match entry.header().entry_type() {
            EntryType::Regular => {
                let mut content = Vec::new();
                entry.read_to_end(&mut content)?;
                files.insert(name, Some(content));
            }
            EntryType::Symlink | EntryType::Link => drop(files.insert(name, None)),
            _ => {}
        }
    }

    Ok(files)
}

/// Decodes a text file, accepting the encodings and line endings of Windows too. Fails for a link.
fn decode_text(path: &str, content: Option<&[u8]>) -> Result<String> {
    let content = content.with_context(|| format!("{path} is a link: replace it by a copy"))?;
    let text =
        hearsay_base::text::decode(content).map_err(|error| anyhow!("{path}:{}: {}", error.line, error.reason))?;
    Ok(text.replace('\r', "\n"))
}

/// Fails if a required script is missing, or if a file looks like a misnamed script or a misplaced template. `format`
/// is the format of the stack's manifest.
fn check_role(files: &StackFiles, role: &Role, optional: &[Script], format: Option<u32>) -> Result<()> {
    let scripts = BASIC_SCRIPTS
        .into_iter()
        .chain(optional.iter().map(|script| script.file()));
    let shared_folder = (format >= Some(3)).then_some(SHARED_SCRIPTS);

    for (i, script) in scripts.enumerate() {
        let path = format!("{}/{script}", role.name);
        let shared_path = format!("{SHARED_SCRIPTS}/{script}");
        if files.contains_key(&path) {
            continue;
        }

        // A misnamed script of the role is a mistake even if a shared script would take its place.
        if let Some(other) = find_misnamed(files, &role.name, script) {
            bail!("the stack has {other}, but no {path}: rename it");
        }
        if has_script(files, role, script) {
            continue;
        }

        if files.contains_key(script) {
            bail!("the stack has {script}, but no {path}: rename it");
        }
        if let Some(other) = shared_folder.and_then(|folder| find_misnamed(files, folder, script)) {
            bail!("the stack has {other}, but no {shared_path}: rename it");
        }

        // The first two of `BASIC_SCRIPTS` are required.
        if i < 2 && files.contains_key(&shared_path) {
            bail!(
                "the stack has no {path}, and {shared_path} serves all roles only with `format = 3` in {MANIFEST_FILE}"
            );
        } else if i < 2 {
            return Err(missing_file_error(files, &path));
        }
    }

    let role = &role.name;
    for folder in ["templates/".to_owned(), format!("{role}/templates/")] {
        let has_wrong_case =
            |path: &&String| path.to_lowercase().starts_with(&folder.to_lowercase()) && !path.starts_with(&folder);
        if let Some(path) = files.keys().find(has_wrong_case) {
            bail!("the stack has {path}, but templates belong in {folder}: rename the folder");
        }
    }

    Ok(())
}

/// Returns the path of a file that looks like a misnamed `folder/script`. Its name differs only in letter case, in its
/// extension or in one character.
fn find_misnamed<'a>(files: &'a StackFiles, folder: &str, script: &str) -> Option<&'a String> {
    let is_similar = |name: &str| {
        let name = name.to_ascii_lowercase();
        let differences = name.bytes().zip(script.bytes()).filter(|(a, b)| a != b).count();
        name.split('.').next() == script.split('.').next() || (name.len() == script.len() && differences == 1)
    };

    let prefix = format!("{folder}/");
    files.keys().find(|path| {
        path.strip_prefix(&prefix)
            .is_some_and(|name| !name.contains('/') && is_similar(name))
    })
}

/// Returns the error for a missing file. It points out the usual mistakes: wrong letter case, or an extra parent
/// folder.
fn missing_file_error(files: &StackFiles, path: &str) -> anyhow::Error {
    let nested = files.keys().find(|other| other.ends_with(&format!("/{path}")));
    let wrong_case = files.keys().find(|other| other.eq_ignore_ascii_case(path));
    match (wrong_case, nested) {
        (Some(other), _) => anyhow!("the stack has {other}, but no {path}: rename it"),
        (None, Some(other)) => {
            anyhow!("the stack has {other}, but no {path}: name the folder that has {MANIFEST_FILE}")
        }
        (None, None) => {
            anyhow!("the stack has no {path}: it needs {MANIFEST_FILE}, and run.sh and check.sh for each role")
        }
    }
}

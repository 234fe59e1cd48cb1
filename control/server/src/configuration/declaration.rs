//! Reads and checks a *declaration*: one TOML file at the top of a configuration's folder.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Error, Result, anyhow, bail, ensure};
use hearsay_control::model::action::parse_mode;
use hearsay_control::model::configuration::{Refresh, WantedFile, WantedPackage, WantedUnit};
use hearsay_control::model::options::check_owner;
use hearsay_control::model::release::{check_package, check_unit};
use hearsay_control::model::select::Select;
use hearsay_control::model::text;
use serde::Deserialize;
use toml::{Spanned, Value};

use crate::jinja::Variable;

/// The longest path of a file, and the longest command, in bytes.
const TEXT_BYTES_MAX: usize = 4096;

/// The mode of a file with secrets, unless it has one.
const SECRET_MODE: u32 = 0o600;

/// What one TOML file states for some hosts.
pub(super) struct Declaration {
    /// The name of the file.
    pub(super) name: String,
    pub(super) on: Select,
    pub(super) variables: BTreeMap<String, Variable>,
    pub(super) health: Vec<String>,
    pub(super) packages: BTreeMap<String, WantedPackage>,
    pub(super) files: BTreeMap<String, DeclaredFile>,
    pub(super) units: BTreeMap<String, WantedUnit>,
}

/// A file before it is rendered for a host.
pub(super) struct DeclaredFile {
    pub(super) origin: Origin,
    /// The names of the secrets that its template sees.
    pub(super) secrets: BTreeSet<String>,
    /// All of its state but the content.
    pub(super) wanted: WantedFile,
}

/// The place from which a file gets its content. A path is one in the folder.
pub(super) enum Origin {
    Template(String),
    Source(String),
    Text(String),
    Absent,
}

/// A file `*.toml` at the top of a configuration's folder. All other files, in any subfolder, are there for `template`
/// and `source`.
///
/// Several files may declare one thing for a host only if they agree. Two configurations on one host must agree too.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct DeclarationFields {
    /// The hosts, as in `--on` but without `@FILE`.
    #[cfg_attr(test, schemars(with = "Texts"))]
    on: Option<Select>,
    /// Variables for all templates of these hosts. They win over those of `hearsay host import`.
    ///
    /// Among files, one whose `on` only names hosts wins, and one with `on = "all"` loses. Two files of one rank that
    /// disagree are an error.
    #[serde(default)]
    #[cfg_attr(test, schemars(with = "hearsay_control::schema::Object"))]
    vars: BTreeMap<String, Variable>,
    /// Shell commands that succeed within 10 s on a healthy host. They run after a change, and then every minute.
    #[cfg_attr(test, schemars(with = "Option<Texts>"))]
    health: Option<Spanned<Value>>,
    /// Packages of apt or dnf, by name.
    #[serde(default)]
    #[cfg_attr(test, schemars(with = "BTreeMap<String, PackageFields>"))]
    package: BTreeMap<Spanned<String>, PackageFields>,
    /// Files, by their absolute paths.
    #[serde(default)]
    #[cfg_attr(test, schemars(with = "BTreeMap<String, FileFields>"))]
    file: BTreeMap<Spanned<String>, FileFields>,
    /// Units of systemd, by name.
    #[serde(default)]
    #[cfg_attr(test, schemars(with = "BTreeMap<String, UnitFields>"))]
    unit: BTreeMap<Spanned<String>, UnitFields>,
}

/// The schema of one string, or a list of them.
#[cfg(test)]
type Texts = hearsay_control::schema::AnyOf<String, Vec<String>>;

/// A package. With `{}`, it is installed in any version, and a patch may upgrade it.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Package"))]
#[serde(deny_unknown_fields, expecting = "a table, such as {} or { version = \"1.2-3\" }")]
struct PackageFields {
    /// The version that it must have. apt needs the whole one, such as `1:2.0-3`.
    version: Option<String>,
    /// True removes it, without purging. The packages that need it must be declared absent too.
    #[serde(default)]
    absent: bool,
}

/// A file, with exactly one of `template`, `source`, `content` and `absent`.
///
/// Missing folders are created with mode 755. A symbolic link at the path is replaced, and a folder there is an error.
/// After a change in `/etc/systemd/system`, systemd reads its files again.
///
/// Plans and logs have no diff of a file that has secrets, that not everybody may read, or that is no text. Only
/// operators see the other diffs.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "File"))]
#[serde(deny_unknown_fields, expecting = "a table, such as { template = \"motd.j2\" }")]
struct FileFields {
    /// The path of a Jinja template, in the folder or in its `templates`. A variable that it uses, and that nobody
    /// sets, is an error.
    template: Option<String>,
    /// The path of a file, in the folder or in its `files`. It is copied as it is.
    source: Option<String>,
    /// The text itself, which is no template.
    content: Option<String>,
    /// True removes the file.
    #[serde(default)]
    absent: bool,
    /// Octal digits in quotes. Default: `600` with `secrets`, else the present mode, else `644`.
    #[cfg_attr(test, schemars(with = "Option<String>"))]
    mode: Option<Value>,
    /// `USER`, `USER:GROUP` or `:GROUP`. Default: the present owner, else the agent's user.
    owner: Option<String>,
    /// The names of secrets, which the template reads as `secrets["NAME"]`. Their values are masked in the output of
    /// checks.
    #[cfg_attr(test, schemars(with = "Option<Texts>"))]
    secrets: Option<Value>,
    /// A shell command that must succeed after a change, with all new files in place. No unit has been reloaded yet.
    check: Option<String>,
    /// The units that are reloaded after a change, if they run. One that cannot reload is restarted.
    #[cfg_attr(test, schemars(with = "Option<Texts>"))]
    reload: Option<Value>,
    /// The units that are restarted after a change, if they run.
    #[cfg_attr(test, schemars(with = "Option<Texts>"))]
    restart: Option<Value>,
}

/// A unit. What a missing key would state is not managed.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Unit"))]
#[serde(
    deny_unknown_fields,
    expecting = "a table, such as { running = true, enabled = true }"
)]
struct UnitFields {
    /// True starts it, and makes it part of the host's health. False stops it.
    running: Option<bool>,
    /// True if it starts with the machine. A static unit counts as either.
    enabled: Option<bool>,
}

impl Declaration {
    /// Reads the file `name`. It is `None` if the file has only comments. `has_file` says whether the folder has a
    /// path.
    pub(super) fn parse(name: &str, text: &str, has_file: impl Fn(&str) -> bool) -> Result<Option<Self>> {
        let at = |offset: usize, error: Error| {
            let before = text.bytes().take(offset);
            let index = before.filter(|byte| *byte == b'\n').count();
            let hint = text.lines().nth(index).and_then(text::lookalike_hint);
            anyhow!("{name}:{}: {error:#}{}", index + 1, hint.unwrap_or_default())
        };
        let fields: DeclarationFields = toml::from_str(text).map_err(|error| {
            let offset = error.span().map_or(0, |span| span.start);
            at(offset, anyhow!(describe(&error)))
        })?;

        let DeclarationFields { on, vars, health, package, file, unit } = fields;
        let Some(on) = on else {
            let is_empty =
                vars.is_empty() && health.is_none() && package.is_empty() && file.is_empty() && unit.is_empty();
            ensure!(
                is_empty,
                "{name} has no `on`: choose its hosts in its first line, such as on = \"all\""
            );
            return Ok(None);
        };

        let health = health.map(|value| read_commands(value.get_ref()).map_err(|error| at(value.span().start, error)));
        let health = health.transpose()?.unwrap_or_default();
        let packages = read_table("package", package, &at, read_package)?;
        let files = read_table("file", file, &at, |path, fields| read_file(path, fields, &has_file))?;
        let units = read_table("unit", unit, &at, read_unit)?;

        let name = name.to_owned();
        Ok(Some(Self {
            name,
            on,
            variables: vars,
            health,
            packages,
            files,
            units,
        }))
    }
}

fn describe(error: &toml::de::Error) -> String {
    // The command line takes "unknown field" for a key of its request that an older server lacks.
    let message = error.message().trim_end().replace("unknown field", "unknown key");
    if message.contains("unquoted key") {
        format!("{message}: put it in quotes, as in file.\"/etc/motd\"")
    } else {
        message
    }
}

/// Reads each entry of the table `kind`. `at` adds the place of an error, given its offset.
fn read_table<F, T>(
    kind: &str,
    table: BTreeMap<Spanned<String>, F>,
    at: &impl Fn(usize, Error) -> Error,
    read: impl Fn(&str, F) -> Result<(String, T)>,
) -> Result<BTreeMap<String, T>> {
    let mut things = BTreeMap::new();
    for (key, fields) in table {
        let shown = text::one_line(&text::clean(key.get_ref(), 200));
        let locate = |error: Error| at(key.span().start, error.context(format!("{kind} {shown}")));

        let (name, thing) = read(key.get_ref(), fields).map_err(locate)?;
        if things.insert(name, thing).is_some() {
            return Err(locate(anyhow!("it is declared twice: remove one")));
        }
    }
    Ok(things)
}

fn read_package(name: &str, fields: PackageFields) -> Result<(String, WantedPackage)> {
    check_package(name, fields.version.as_deref())?;
    let wanted = match (fields.version, fields.absent) {
        (Some(_), true) => bail!("it has a `version`, and is `absent`: remove one"),
        (Some(version), false) => WantedPackage::Version(version),
        (None, true) => WantedPackage::Absent,
        (None, false) => WantedPackage::Present,
    };
    Ok((name.to_owned(), wanted))
}

fn read_unit(name: &str, UnitFields { running, enabled }: UnitFields) -> Result<(String, WantedUnit)> {
    let wanted = WantedUnit { running, enabled };
    ensure!(
        wanted != WantedUnit::default(),
        "it states nothing: write {{ running = true, enabled = true }}"
    );
    Ok((unit_name("name", name)?, wanted))
}

/// Checks the name of a unit, and returns it in one spelling, so that two claims on a unit meet.
fn unit_name(field: &str, name: &str) -> Result<String> {
    check_unit(field, name)?;
    // With a further dot, systemd might take the rest for the unit's type.
    let short = name.strip_suffix(".service").filter(|short| !short.contains('.'));
    Ok(short.unwrap_or(name).to_owned())
}

fn read_file(path: &str, fields: FileFields, has_file: &impl Fn(&str) -> bool) -> Result<(String, DeclaredFile)> {
    let FileFields {
        template,
        source,
        content,
        absent,
        mode,
        owner,
        secrets,
        check,
        reload,
        restart,
    } = fields;
    text::check("the path", path, TEXT_BYTES_MAX)?;
    let is_plain = |part: &str| !matches!(part, "" | "." | "..") && !part.contains(char::is_control);
    ensure!(
        path.strip_prefix('/').is_some_and(|rest| rest.split('/').all(is_plain)),
        "write the whole path of a file in quotes, without `.` and `..`, such as file.\"/etc/motd\""
    );

    ensure!(
        !has_jinja(path),
        "a path is no template: declare it in a file for each host"
    );

    // Like Ansible, also look in the usual folder of a role.
    let in_folder = |usual: &str, given: String| {
        let path = given.trim_start_matches("./");
        let found = [path.to_owned(), format!("{usual}/{path}")]
            .into_iter()
            .find(|path| has_file(path));
        found.ok_or_else(|| anyhow!("the folder has no file {given:?}: write its path from the top of the folder"))
    };
    let origin = match (template, source, content, absent) {
        (Some(template), None, None, false) => Origin::Template(in_folder("templates", template)?),
        (None, Some(source), None, false) if source.ends_with(".j2") => {
            bail!("`source` would copy {source} without rendering it: write `template`, or rename the file")
        }
        (None, Some(source), None, false) => Origin::Source(in_folder("files", source)?),
        (None, None, Some(content), false) if has_jinja(&content) => {
            bail!("`content` is not rendered: use `template`, or `source` to keep the braces")
        }
        (None, None, Some(content), false) => Origin::Text(content),
        (None, None, None, true) => Origin::Absent,
        _ => bail!("give exactly one of `template`, `source`, `content` and `absent = true`"),
    };
    ensure!(
        !absent || (mode.is_none() && owner.is_none()),
        "an absent file has no `mode` or `owner`: remove them"
    );

    let secrets = BTreeSet::from_iter(read_list("secrets", secrets.as_ref())?);
    ensure!(
        secrets.is_empty() || matches!(origin, Origin::Template(_)),
        "only a `template` can use `secrets`"
    );
    // The error does not quote the text, which may be a value by mistake.
    ensure!(
        secrets.iter().all(|name| text::check_name("", name).is_ok()),
        "`secrets` needs names, not values: `hearsay secret ls` lists them"
    );

    let mode = match mode {
        None => (!secrets.is_empty()).then_some(SECRET_MODE),
        Some(Value::String(digits)) => Some(parse_mode(&digits)?),
        Some(_) => bail!("`mode` needs quotes, such as \"640\""),
    };
    owner.as_deref().map(check_owner).transpose()?;
    check.as_deref().map(|line| check_command("check", line)).transpose()?;

    let mut readers = BTreeMap::new();
    for (field, units, refresh) in [
        ("reload", reload, Refresh::Reload),
        ("restart", restart, Refresh::Restart),
    ] {
        for name in read_list(field, units.as_ref())? {
            readers.insert(unit_name(field, &name)?, refresh);
        }
    }

    let has_secrets = !secrets.is_empty();
    let wanted = WantedFile {
        content: None,
        mode,
        owner,
        has_secrets,
        check,
        readers,
    };
    Ok((path.to_owned(), DeclaredFile { origin, secrets, wanted }))
}

/// Returns whether a text has a tag or a variable of Jinja. The `{{.Name}}` of Go's templates is neither.
fn has_jinja(text: &str) -> bool {
    let begins_with_name = |rest: &str| rest.trim_start().starts_with(|first: char| first.is_ascii_alphabetic());
    text.contains("{% ") || text.split("{{").skip(1).any(begins_with_name)
}

fn read_commands(value: &Value) -> Result<Vec<String>> {
    let lines = read_list("health", Some(value))?;
    lines.iter().try_for_each(|line| check_command("health", line))?;
    Ok(lines)
}

fn check_command(field: &str, line: &str) -> Result<()> {
    ensure!(
        !line.trim().is_empty(),
        "`{field}` is empty, so it would always pass: write a command, or leave it out"
    );
    text::check(&format!("`{field}`"), line, TEXT_BYTES_MAX)
}

/// Reads one string, or a list of them.
fn read_list(field: &str, value: Option<&Value>) -> Result<Vec<String>> {
    let values = match value {
        None => &[],
        Some(Value::Array(values)) => values.as_slice(),
        Some(value) => std::slice::from_ref(value),
    };
    let strings = values.iter().map(|value| value.as_str().map(str::to_owned));
    strings
        .collect::<Option<_>>()
        .ok_or_else(|| anyhow!("`{field}` needs a text in quotes, or a list of them"))
}

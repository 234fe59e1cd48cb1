//! Reads and writes a job as users write it, in a request or in a job file.
//!
//! The `…Fields` types mirror the keys that users write. Their conversions separate the options from the actions, and
//! report common mistakes with a remedy.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use serde_json::{Map, Value, json};

use super::action::{Action, Exec, File, PrivateSource, Reboot};
use super::command::Command;
use super::digest::Digest;
use super::job::{NewJob, NewStage};
use super::options::{HostOptions, base64_option};
use super::select::Select;
use super::step::Step;
use super::step::transfer::{Get, Put};
#[cfg(feature = "schema")]
use crate::schema::{AnyOf, DurationText, FILE_PATTERN, omit_none};

/// The keys of a job. Any other keys are collected in `others`, because they may form a `Command`, the short form of a
/// job.
#[derive(Deserialize)]
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(inline, deny_unknown_fields)
)]
pub(super) struct JobFields {
    /// Name of the job in lists, of at most 256 bytes. Default: none.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(length(max = 256)))]
    name: String,
    /// What a saved job does, for those who run it, in at most 2,000 bytes. Default: none.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(length(max = 2000)))]
    description: String,
    /// If true, the job waits for earlier exclusive jobs with which it shares a host. Default: true if it has the
    /// action `file` or `reboot`.
    exclusive: Option<bool>,
    /// If true, a host that fails skips the later stages, the others go on, and the job fails at its end. Default:
    /// false, so that a failure lets no further host or stage start.
    #[serde(default)]
    keep_going: bool,
    /// The stages in their order, at least one. Each has exactly one action, and starts when the one before has
    /// succeeded.
    #[cfg_attr(feature = "schema", schemars(required, length(min = 1)))]
    stage: Option<Vec<NewStage>>,
    #[serde(flatten)]
    #[cfg_attr(feature = "schema", schemars(skip))]
    others: Map<String, Value>,
}

/// The keys of a stage. Each action has a field of its own, because serde cannot refuse unknown keys beside a flattened
/// enum.
#[derive(Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline, transform = omit_none))]
#[serde(deny_unknown_fields)]
pub(super) struct StageFields {
    /// Name of the stage in the output, of at most 256 bytes. Default: none.
    #[cfg_attr(feature = "schema", schemars(length(max = 256)))]
    name: Option<String>,
    /// The hosts, as a list of terms or as terms joined by commas: `all`, `web-*`, `h[1-3]`, `label=value` or
    /// `cluster=NAME`. These form a union, which `&TERM` restricts and from which `!TERM` excludes. A term that matches
    /// no host is an error. At most 64 KiB and 100,000 names.
    #[cfg_attr(feature = "schema", schemars(with = "AnyOf<String, Vec<String>>"))]
    on: Select,
    /// The number of hosts that may be at work at once, or a percentage such as `"25%"`, which is rounded down to at
    /// least one host. Default: 0, which means all.
    #[serde(default)]
    parallel: Parallel,
    /// The number of hosts that may fail without failing the stage. They still run the later stages. With `keep_going`
    /// they do not, and the job stops after more failures than this. Default: 0.
    #[serde(default)]
    tolerate: u32,
    /// Time to wait for a host that is not connected, such as `"5m"`. Default: 30s.
    #[serde(default, with = "super::duration::option")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<DurationText>"))]
    wait: Option<Duration>,
    /// Time that the action may take on a host, such as `"1h30m"`. Then all its processes get SIGTERM, and SIGKILL
    /// after 10 s. Default: 1h, and 10m for `reboot`.
    #[serde(default, with = "super::duration::option")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<DurationText>"))]
    timeout: Option<Duration>,
    /// Runs a program, a line of shell or a script.
    exec: Option<ExecFields>,
    /// Writes a file atomically, or merges a folder into one at the host.
    file: Option<FileFields>,
    /// Restarts the machine, and succeeds when its agent and its members of services are back. The hosts of a service
    /// take turns, and each waits until the service can spare it.
    reboot: Option<Reboot>,
    /// Sends a file to the server, for `GET /api/jobs/{id}/file`.
    get: Option<Get>,
}

/// The action `exec` with its options. It needs one of `command`, `shell` and `script`.
///
/// The command inherits no variable from the agent. It gets
/// `PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin`, `LANG=C.UTF-8` and `HOME`. These are
/// overridden, in this order, by `user`, by `env_file`, and by `env`, `secret_env` and `secrets`. Last come
/// `HEARSAY_HOST`, the host's name; `HEARSAY_COUNT`, the number of hosts in the stage; `HEARSAY_INDEX`, this host's
/// place among them from 0; and `HEARSAY_TASK`, the task's folder at the host. In a retry, the count and the index
/// cover only the hosts of the retry.
#[derive(Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "Exec", transform = omit_none))]
#[serde(deny_unknown_fields)]
struct ExecFields {
    /// Program and arguments, as a list of at most 128 KiB. No shell reads them. The program is looked up in the
    /// command's `PATH`. Viewers see them.
    #[serde(default, deserialize_with = "words")]
    #[cfg_attr(feature = "schema", schemars(length(min = 1)))]
    command: Option<Vec<String>>,
    /// A line for `sh -c`, in place of `command`. Viewers see it.
    shell: Option<String>,
    /// Text of a script of at most 128 KiB, in place of `command`. Its line `#!` names the interpreter, by default
    /// `/bin/sh`, and may not have a carriage return. Only operators see it. A job file may name a local file with
    /// `script_file` instead.
    script: Option<String>,
    /// Name under which the script is shown, and of its temporary file. Default: `script`.
    script_name: Option<String>,
    /// Arguments of the script. Default: none.
    args: Option<Vec<String>>,
    /// Absolute path of a file at the host with a line `NAME=value` for each variable. Its values never reach the
    /// server, and those of 6 bytes or more are replaced by `***` in the output. The agent's user reads it. It must be
    /// a regular file of at most 1 MiB. Nothing in it is expanded: an unquoted value is the rest of its line, and a
    /// quoted one is read as sh reads a word. With the line `# hearsay: literal`, only a pair of quotes around a whole
    /// value is removed. Without it, a line may begin with `export`, and an ambiguous one such as `A=x #y` fails the
    /// task.
    #[cfg_attr(feature = "schema", schemars(pattern(FILE_PATTERN)))]
    env_file: Option<String>,
    /// Environment variables, as a table of names and texts. All variables together may have 128 KiB. Their values are
    /// never shown, and the server stores them encrypted.
    #[serde(default, deserialize_with = "super::options::variables")]
    env: BTreeMap<String, String>,
    /// Like `env`, and the values are replaced by `***` in the output. So are their spellings for shells, SQL, JSON and
    /// URLs, their base64, and each of their lines of at least 4 bytes.
    #[serde(default, deserialize_with = "super::options::variables")]
    secret_env: BTreeMap<String, String>,
    /// Environment variables, each with the name of the stored secret that is its value. The values are replaced by
    /// `***` in the output.
    #[serde(default, deserialize_with = "super::options::variables")]
    secrets: BTreeMap<String, String>,
    /// Name or number of the user that runs the command, with that user's groups, `HOME`, `USER` and `LOGNAME`. There
    /// is no login, and so no PAM session, limits or profile. The user must exist at the host, and an agent that is not
    /// root can be only itself. Default: the agent's user.
    user: Option<String>,
    /// Absolute path of the working directory, which is entered as `user`. Default: `/`.
    #[cfg_attr(feature = "schema", schemars(pattern("^/")))]
    cwd: Option<String>,
    /// Standard input, as a text of at most 128 KiB. It is never shown. Default: `/dev/null`.
    stdin: Option<String>,
    /// Standard input of any bytes, in base64, in place of `stdin`.
    #[serde(default, with = "base64_option")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<String>", extend("format" = "byte")))]
    stdin_base64: Option<Vec<u8>>,
}

/// The action `file` with its options. It has either `content` or `artifact`.
///
/// The new file is written beside the old one and renamed. It keeps the old file's owner, mode, ACL, SELinux label,
/// capabilities and other extended attributes, or else the task fails. It does not keep `security.ima`, `security.evm`
/// or the flags of `chattr`, and other hard links still lead to the old content. An immutable file or a mount point
/// cannot be replaced.
///
/// The last line of the output begins with `changed` or `unchanged`, and for a dry run may be `would create` or `no
/// change`. An equal file keeps its inode and times.
#[derive(Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "File", transform = omit_none))]
#[serde(deny_unknown_fields)]
struct FileFields {
    /// Absolute path at the host. Its folder must exist, unless `parents` is true. If it is a symbolic link, the file
    /// behind the link changes.
    #[cfg_attr(feature = "schema", schemars(pattern(FILE_PATTERN)))]
    to: String,
    /// The content, as a text of at most 128 KiB. A job file may name a local file or folder of any size with `from`
    /// instead.
    content: Option<String>,
    /// In a job file: the local file or folder to copy byte for byte, relative to the job file.
    #[cfg_attr(feature = "schema", schemars(skip))]
    from: Option<String>,
    /// The SHA-256 of an uploaded file of at most 64 GiB, in place of `content`.
    artifact: Option<Digest>,
    /// If true, the artifact is a plain or gzipped tar archive, whose entries go into the folder `to`. It may have 32
    /// GiB and 100,000 entries. Default: false.
    #[serde(default)]
    folder: bool,
    /// The mode, as octal digits in quotes. Default: that of the old file. A new file gets 644, less what its folder's
    /// default ACL withholds.
    #[serde(default, deserialize_with = "mode")]
    #[cfg_attr(feature = "schema", schemars(pattern("^[0-7]{1,4}$"), example = &"640"))]
    mode: Option<String>,
    /// Set if not every user may read the content's origin: `private`, `group` or `pipe`. Without `mode`, a new file
    /// then gets 600, 640 or 600, and for the first two an old file with more readers is refused. `put` and `from` set
    /// it.
    source: Option<PrivateSource>,
    /// `USER`, `USER:GROUP` or `:GROUP`, by name or number. Without `mode`, a new owner drops the set-ID bit of the
    /// former one. Default: the owner of the old file, or else the agent's user.
    owner: Option<String>,
    /// A line for `sh` that runs with the new file in place, even if that is unchanged. If it fails, the old file comes
    /// back, and what was written to the file meanwhile stays in a hidden `.bak` file. Default: none.
    check: Option<String>,
    /// If true, the host only prints the difference to the old file: a diff for a text of up to 1 MiB, and otherwise
    /// the sizes. It neither runs `check` nor tests permissions. Only operators see this output. Default: false.
    #[serde(default)]
    dry_run: bool,
    /// If true, the missing folders above `to` are created, with mode 755 and the agent's user. They are removed again
    /// if the task fails. Default: false.
    #[serde(default)]
    parents: bool,
    /// For a folder: if true, its links may lead anywhere. Default: false, so that a link must be relative, have `..`
    /// only at its start, and stay inside the folder.
    #[serde(default)]
    outside_links: bool,
    /// For a folder: if true, what it lacks is deleted at the host, except for excluded entries. It comes back if
    /// `check` fails. Default: false.
    #[serde(default)]
    delete: bool,
    /// For a folder: at most 100 patterns of entries that are neither copied nor deleted. `*.bak` and `logs/*.gz` match
    /// at any depth, `/cache` only at the top, and `tmp/` only folders. `?` and `[a-z]` match one character, and only
    /// `**` spans folders. Default: none.
    #[serde(default)]
    exclude: Vec<String>,
}

/// Limit on the hosts of a stage that run at once.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Parallel {
    /// A number of hosts. 0 means all.
    Hosts(u32),
    /// A percentage of the stage's hosts.
    Percent(u32),
}

impl TryFrom<JobFields> for NewJob {
    type Error = anyhow::Error;

    fn try_from(fields: JobFields) -> Result<Self> {
        let JobFields {
            name,
            description,
            exclusive,
            keep_going,
            stage,
            others,
        } = fields;
        match (stage, others.keys().next()) {
            (Some(stage), None) => Ok(Self { name, description, exclusive, keep_going, stage }),
            (None, _) if others.contains_key("command") => {
                let command: Command = serde_json::from_value(others.into())?;
                let job = Self::from(command);
                Ok(Self {
                    name: if name.is_empty() { job.name } else { name },
                    description,
                    exclusive: exclusive.or(job.exclusive),
                    keep_going,
                    stage: job.stage,
                })
            }
            (_, Some(key)) => {
                let keys = "`name`, `exclusive` and `stage`, and may have `keep_going` and `description`";
                Err(anyhow!("unknown field `{key}`: a job has {keys}"))
            }
            (None, None) => Err(anyhow!("the job has no `stage`")),
        }
    }
}

impl TryFrom<StageFields> for NewStage {
    type Error = anyhow::Error;

    fn try_from(fields: StageFields) -> Result<Self, Self::Error> {
        let StageFields {
            name,
            on,
            parallel,
            tolerate,
            wait,
            timeout,
            exec,
            file,
            reboot,
            get,
        } = fields;
        let (action, options) = match (exec, file, reboot, get) {
            (Some(exec), None, None, None) => exec.into_action()?,
            (None, Some(file), None, None) => file.into_action()?,
            (None, None, Some(reboot), None) => (Action::Reboot(reboot), HostOptions::default()),
            (None, None, None, Some(get)) => {
                get.check()?;
                (Action::Step(Step::Get(get)), HostOptions::default())
            }
            (None, None, None, None) => {
                return Err(anyhow!(
                    "a stage needs an action, such as exec = {{ command = [\"uname\", \"-r\"] }}"
                ));
            }
            _ => return Err(anyhow!("a stage has one action: write a stage for each")),
        };

        let defaults = Self::new(on, action);
        Ok(Self {
            name,
            parallel,
            tolerate,
            wait,
            timeout: timeout.unwrap_or(defaults.timeout),
            options,
            ..defaults
        })
    }
}

impl ExecFields {
    /// Checks the keys, and splits them into an action and its options.
    fn into_action(self) -> anyhow::Result<(Action, HostOptions)> {
        let Self {
            command,
            shell,
            script,
            script_name,
            args,
            env_file,
            env,
            secret_env,
            secrets,
            user,
            cwd,
            stdin,
            stdin_base64,
        } = self;

        if script.is_none() && (args.is_some() || script_name.is_some()) {
            bail!("`args` and `script_name` belong to `script`: `command` has its arguments after the program");
        }
        if stdin.is_some() && stdin_base64.is_some() {
            bail!("`exec` has `stdin` and `stdin_base64`: remove one");
        }

        let command = match (command, shell, &script) {
            (Some(command), None, None) => command,
            (None, Some(line), None) => vec!["sh".to_owned(), "-c".to_owned(), line],
            (None, None, Some(_)) => {
                let name = script_name.unwrap_or_else(|| "script".to_owned());
                std::iter::once(name).chain(args.into_iter().flatten()).collect()
            }
            _ => bail!("`exec` needs exactly one of `command`, `shell` and `script`"),
        };

        let options = HostOptions {
            user,
            cwd,
            env,
            secret_env,
            secrets,
            stdin: stdin.map(String::into_bytes).or(stdin_base64),
            script,
            ..HostOptions::default()
        };
        Ok((Exec { command, env_file }.into(), options))
    }
}

impl FileFields {
    /// Checks the keys, and splits them into an action and its options. With an `artifact`, the action is a `Put` step
    /// that holds the options itself.
    fn into_action(self) -> Result<(Action, HostOptions)> {
        let Self {
            to,
            content,
            from,
            artifact,
            folder,
            mode,
            source,
            owner,
            check,
            dry_run,
            parents,
            outside_links,
            delete,
            exclude,
        } = self;

        let file = File { to, content, from, mode, source, check, dry_run };
        match artifact {
            Some(artifact) => {
                let put = Put {
                    file,
                    artifact,
                    owner,
                    folder,
                    // Files that already exist do not get their modes from the archive.
                    preserve: false,
                    parents,
                    outside_links,
                    delete,
                    exclude,
                };
                put.check()?;
                Ok((Action::Step(Step::Put(Box::new(put))), HostOptions::default()))
            }
            None if folder => Err(anyhow!(
                "`folder` belongs to `artifact`: `from` finds a folder by itself"
            )),
            None if outside_links || delete || !exclude.is_empty() => {
                Err(anyhow!("`outside_links`, `delete` and `exclude` belong to a folder"))
            }
            None => Ok((
                Action::File(file),
                HostOptions { owner, parents, ..HostOptions::default() },
            )),
        }
    }
}

/// The keys that are written for every job, in their order.
#[derive(Serialize)]
struct BasicJob<'a> {
    name: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    exclusive: Option<bool>,
    stage: Vec<BasicStage<'a>>,
}

/// The keys that are written for every stage, in their order.
#[derive(Serialize)]
struct BasicStage<'a> {
    on: &'a Select,
    parallel: Parallel,
    tolerate: u32,
    #[serde(with = "super::duration::option", skip_serializing_if = "Option::is_none")]
    wait: Option<Duration>,
    #[serde(with = "super::duration")]
    timeout: Duration,
    #[serde(flatten)]
    action: &'a Action,
}

impl<'a> From<&'a NewStage> for BasicStage<'a> {
    fn from(stage: &'a NewStage) -> Self {
        let &NewStage {
            ref on,
            parallel,
            tolerate,
            wait,
            timeout,
            ref action,
            ..
        } = stage;
        Self { on, parallel, tolerate, wait, timeout, action }
    }
}

impl Serialize for NewJob {
    /// The server stores the hash of this JSON for an `Idempotency-Key`, so even the order of the keys must stay: that
    /// of `BasicJob` for a job without options, and the alphabetical one for any other.
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let basic = BasicJob {
            name: &self.name,
            exclusive: self.exclusive,
            stage: self.stage.iter().map(BasicStage::from).collect(),
        };
        let has_options = |stage: &NewStage| {
            stage.name.is_some() || matches!(stage.parallel, Parallel::Percent(_)) || !stage.options.is_empty()
        };
        if !self.keep_going && self.description.is_empty() && !self.stage.iter().any(has_options) {
            return basic.serialize(serializer);
        }

        let mut json = json!(basic);
        if !self.description.is_empty() {
            json["description"] = self.description.as_str().into();
        }
        if self.keep_going {
            json["keep_going"] = true.into();
        }
        for (index, stage) in self.stage.iter().enumerate() {
            add_options(&mut json["stage"][index], stage);
        }
        json.serialize(serializer)
    }
}

/// Adds the name of a stage and the options of its action to the JSON of its basic keys.
fn add_options(json: &mut Value, stage: &NewStage) {
    if let Some(name) = &stage.name {
        json["name"] = name.as_str().into();
    }

    let (Some(keys), Value::Object(options)) = (json[stage.action.name()].as_object_mut(), json!(stage.options)) else {
        return;
    };
    keys.extend(options);

    // A script's command is written back in the form in which users write it.
    if stage.options.script.is_some()
        && let Some(Value::Array(words)) = keys.remove("command")
    {
        keys.insert("script_name".to_owned(), json!(words.first()));
        keys.insert("args".to_owned(), json!(words.get(1..)));
    }
}

impl Default for Parallel {
    fn default() -> Self {
        Self::Hosts(0)
    }
}

impl std::str::FromStr for Parallel {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Self> {
        let parallel = match text.strip_suffix('%') {
            Some(percent) => percent
                .trim()
                .parse()
                .ok()
                .filter(|percent| (1..=100).contains(percent))
                .map(Self::Percent),
            None => text.parse().ok().map(Self::Hosts),
        };
        parallel.with_context(|| format!("`parallel` is {text}: write a number of hosts, or \"1%\" to \"100%\""))
    }
}

impl<'de> Deserialize<'de> for Parallel {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match Value::deserialize(deserializer)? {
            Value::String(text) => text.parse(),
            other => other.to_string().parse(),
        }
        .map_err(de::Error::custom)
    }
}

/// Deserialises `command` as a list of words. If the user wrote a command line as one string, the error suggests
/// `shell`.
fn words<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Vec<String>>, D::Error> {
    struct Visitor;

    impl<'de> de::Visitor<'de> for Visitor {
        type Value = Vec<String>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a list such as [\"uname\", \"-r\"]. For a line of shell, write `shell` in place of `command`")
        }

        fn visit_seq<A: de::SeqAccess<'de>>(self, words: A) -> Result<Self::Value, A::Error> {
            Vec::deserialize(de::value::SeqAccessDeserializer::new(words))
        }
    }

    deserializer.deserialize_seq(Visitor).map(Some)
}

/// Deserialises `mode`, which must be a string. A number is refused as ambiguous, because users mean the same mode by
/// 600 and by 0o600, which are different numbers.
fn mode<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    match Value::deserialize(deserializer)? {
        Value::String(mode) => Ok(Some(mode)),
        Value::Null => Ok(None),
        _ => Err(de::Error::custom(
            "`mode` needs octal digits in quotes, such as mode = \"600\"",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_survive_the_way_to_the_server() {
        let text = r#"
            keep_going = true
            stage = [
                { name = "one", on = ["h1", "!h2"], parallel = "25%", exec = { script = "id", args = ["-u"] } },
                { on = "all", exec = { shell = "df | tail -1", user = "olga", cwd = "/srv", env = { A = "1" } } },
                { on = "all", exec = { command = ["cat"], stdin = "x" } },
                { on = "all", file = { to = "/a", content = "", owner = "olga:adm" } },
            ]"#;

        let job: NewJob = toml::from_str(text).unwrap();
        let command = |stage: &NewStage| json!(stage.action)["exec"]["command"].clone();
        assert_eq!(command(&job.stage[0]), json!(["script", "-u"]));
        assert_eq!(command(&job.stage[1]), json!(["sh", "-c", "df | tail -1"]));
        assert_eq!(job.stage[0].parallel, Parallel::Percent(25));

        assert_eq!(serde_json::from_value::<NewJob>(json!(job)).unwrap(), job);
    }

    /// The server hashes this JSON for `Idempotency-Key`, and still holds hashes that earlier releases computed.
    #[test]
    fn a_job_keeps_its_json() {
        let without_options = concat!(
            r#"{"name":"","stage":[{"on":"h1,a=b","parallel":0,"tolerate":0,"timeout":"1h","#,
            r#""exec":{"command":["id"]}}]}"#
        );
        let with_options = concat!(
            r#"{"keep_going":true,"name":"","stage":[{"exec":{"args":["-u"],"script":"id","script_name":"script","#,
            r#""user":"olga"},"name":"one","on":"h1","parallel":"25%","timeout":"1h","tolerate":0}]}"#
        );

        for text in [without_options, with_options] {
            let job: NewJob = serde_json::from_str(text).unwrap();
            assert_eq!(serde_json::to_string(&job).unwrap(), text);
        }
    }

    #[test]
    fn usual_mistakes_get_a_remedy() {
        for (keys, expected) in [
            ("exec.command = 'uname -r'", "write `shell` in place of `command`"),
            ("file = { to = '/a', mode = 0o600 }", "mode = \"600\""),
            ("exec = { command = ['a'], shell = 'b' }", "exactly one of"),
            ("exec = { command = ['a'], args = ['b'] }", "belong to `script`"),
            ("parallel = '0%'\nreboot = {}", "\"1%\" to \"100%\""),
            ("parallel = -1\nreboot = {}", "a number of hosts"),
        ] {
            let error = toml::from_str::<NewJob>(&format!("[[stage]]\non = 'all'\n{keys}")).unwrap_err();
            assert!(error.message().contains(expected), "{keys}: {error}");
        }
    }
}

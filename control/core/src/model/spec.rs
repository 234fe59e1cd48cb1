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
    /// Name for people.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(length(max = 256)))]
    name: String,
    /// It waits for earlier exclusive jobs that share a host. Default: the actions decide.
    exclusive: Option<bool>,
    /// A host that fails skips the later stages. The others go on, and the job fails at its end.
    #[serde(default)]
    keep_going: bool,
    /// Stages in order. Each one starts when the one before has succeeded.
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
    /// Name for people.
    #[cfg_attr(feature = "schema", schemars(length(max = 256)))]
    name: Option<String>,
    /// Terms joined by commas: `all`, `web-*`, `h[1-3]`, `label=value`. `&TERM` restricts, `!TERM` excludes.
    #[cfg_attr(feature = "schema", schemars(with = "AnyOf<String, Vec<String>>"))]
    on: Select,
    /// Hosts that may be at work at once, or a percentage. 0: all.
    #[serde(default)]
    parallel: Parallel,
    /// The number of tasks that may fail without failing the stage.
    #[serde(default)]
    tolerate: u32,
    /// Time to wait for a host that is not connected. Default: 30s.
    #[serde(default, with = "super::duration::option")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<DurationText>"))]
    wait: Option<Duration>,
    /// Time that the action may take. Default: 1h.
    #[serde(default, with = "super::duration::option")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<DurationText>"))]
    timeout: Option<Duration>,
    exec: Option<ExecFields>,
    file: Option<FileFields>,
    /// Restarts the machine. The hosts of a service take turns, and each waits until the service can spare it.
    reboot: Option<Reboot>,
    /// Sends a file to the server, for `GET /api/jobs/{id}/file`.
    get: Option<Get>,
}

/// The action `exec` with its options. It needs one of `command`, `shell` and `script`.
#[derive(Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "Exec", transform = omit_none))]
#[serde(deny_unknown_fields)]
struct ExecFields {
    /// Program and arguments. No shell reads them.
    #[serde(default, deserialize_with = "words")]
    #[cfg_attr(feature = "schema", schemars(length(min = 1)))]
    command: Option<Vec<String>>,
    /// A line for `sh -c`.
    shell: Option<String>,
    /// Text of a script. Only operators see it.
    script: Option<String>,
    /// Name under which the script is shown.
    script_name: Option<String>,
    /// Arguments of the script.
    args: Option<Vec<String>>,
    /// File at the host with secrets for the environment.
    #[cfg_attr(feature = "schema", schemars(pattern(FILE_PATTERN)))]
    env_file: Option<String>,
    /// Environment variables. Their values are never shown.
    #[serde(default, deserialize_with = "super::options::variables")]
    env: BTreeMap<String, String>,
    /// Like `env`, and the values are replaced by `***` in the output.
    #[serde(default, deserialize_with = "super::options::variables")]
    secret_env: BTreeMap<String, String>,
    /// Environment variables, each with the name of the stored secret that is its value. The values are replaced by
    /// `***` in the output.
    #[serde(default, deserialize_with = "super::options::variables")]
    secrets: BTreeMap<String, String>,
    /// Name or number of the user that runs it.
    user: Option<String>,
    /// Working directory.
    #[cfg_attr(feature = "schema", schemars(pattern("^/")))]
    cwd: Option<String>,
    /// Standard input. It is never shown.
    stdin: Option<String>,
    /// The same for any bytes.
    #[serde(default, with = "base64_option")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<String>", extend("format" = "byte")))]
    stdin_base64: Option<Vec<u8>>,
}

/// The action `file` with its options. It has either `content` or `artifact`.
#[derive(Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "File", transform = omit_none))]
#[serde(deny_unknown_fields)]
struct FileFields {
    /// Its path at the host.
    #[cfg_attr(feature = "schema", schemars(pattern(FILE_PATTERN)))]
    to: String,
    /// Text of up to 128 KiB.
    content: Option<String>,
    #[cfg_attr(feature = "schema", schemars(skip))]
    from: Option<String>,
    artifact: Option<Digest>,
    /// The artifact is a tar archive, whose entries go into the folder `to`.
    #[serde(default)]
    folder: bool,
    #[serde(default, deserialize_with = "mode")]
    #[cfg_attr(feature = "schema", schemars(pattern("^[0-7]{1,4}$"), example = &"640"))]
    mode: Option<String>,
    /// Set if not every user may read the content's origin. Without `mode`, the copy gets no more readers.
    source: Option<PrivateSource>,
    /// USER, USER:GROUP or :GROUP.
    owner: Option<String>,
    /// Command for a shell. If it fails, the old file comes back.
    check: Option<String>,
    /// The host only prints the difference to the old file.
    #[serde(default)]
    dry_run: bool,
    /// Creates the missing folders above `to`.
    #[serde(default)]
    parents: bool,
    /// With `folder`: its links may lead anywhere.
    #[serde(default)]
    outside_links: bool,
    /// With `folder`: deletes what the archive lacks.
    #[serde(default)]
    delete: bool,
    /// With `folder`: patterns to skip.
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
        let JobFields { name, exclusive, keep_going, stage, others } = fields;
        match (stage, others.keys().next()) {
            (Some(stage), None) => Ok(Self { name, exclusive, keep_going, stage }),
            (None, _) if others.contains_key("command") => {
                let command: Command = serde_json::from_value(others.into())?;
                let job = Self::from(command);
                Ok(Self {
                    name: if name.is_empty() { job.name } else { name },
                    exclusive: exclusive.or(job.exclusive),
                    keep_going,
                    stage: job.stage,
                })
            }
            (_, Some(key)) => {
                let keys = "`name`, `exclusive` and `stage`, and may have `keep_going`";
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
        if !self.keep_going && !self.stage.iter().any(has_options) {
            return basic.serialize(serializer);
        }

        let mut json = json!(basic);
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

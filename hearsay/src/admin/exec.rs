//! `hearsay exec`: runs a command on the chosen hosts as a job of the control server, and prints its output. The flags
//! that say how the command runs are shared with `hearsay batch run`.

use std::collections::BTreeMap;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use hearsay_control::model::action::{Action, Exec};
use hearsay_control::model::job::NewJob;
use hearsay_control::model::options::HostOptions;

use super::submit::{self, SubmitFlags};
use super::target::TargetFlags;
use super::{input, secret, stdin};
use crate::client::Client;
use crate::error::Error;
use crate::output;

/// The prefix of the environment variables into which `hide_env_values` moves the values of `--env NAME=VALUE`.
const HIDDEN_ENV_PREFIX: &str = "HEARSAY_ENV_";

#[derive(Debug, clap::Args)]
#[cfg_attr(feature = "kafka", command(mut_arg("via", |it| it.conflicts_with_all(["dry_run", "group", "quiet"]))))]
pub(crate) struct ExecArguments {
    /// Program and its arguments. No shell reads them, unless --shell is given.
    #[arg(last = true, required_unless_present_any = ["shell", "script"])]
    command: Vec<String>,
    #[command(flatten)]
    launch: LaunchFlags,
    /// Wait for earlier exclusive jobs on the same hosts, and let later ones wait.
    #[arg(long)]
    exclusive: bool,
    /// Only print the hosts, and what the job would wait for.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    target: TargetFlags,
    #[command(flatten)]
    submit: SubmitFlags,
    #[cfg(feature = "kafka")]
    #[command(flatten)]
    via: super::follow::via::ViaFlag,
}

/// Flags that say how a command runs. `batch run` has them too.
#[derive(Debug, clap::Args)]
pub(super) struct LaunchFlags {
    /// Run a line with sh: --shell 'df -h | tail -1'. Without LINE it is the words after --.
    #[arg(long, value_name = "LINE", conflicts_with = "script")]
    #[allow(clippy::option_option, reason = "clap's form of a flag whose value is optional")]
    shell: Option<Option<String>>,
    /// Run a local script, with the words after -- as its arguments. Its #! line names the interpreter, by default sh.
    #[arg(long, value_name = "FILE")]
    script: Option<PathBuf>,
    /// Read standard input, up to 128 KiB, and give it to the command on each host.
    ///
    /// Input without this flag is refused, and so is an empty pipe with it, because a command such as `tee` would erase
    /// its file.
    #[arg(long)]
    stdin: bool,
    /// Leave standard input unread, as in a loop that reads it itself.
    #[arg(long, short = 'n', conflicts_with = "stdin")]
    no_stdin: bool,
    /// User that runs the command. Default: that of the agent, usually root.
    #[arg(long)]
    user: Option<String>,
    /// Working directory. Default: /.
    #[arg(long, value_name = "DIR")]
    cwd: Option<String>,
    /// Environment variable, which only the command sees. NAME alone passes on the local one. May be repeated.
    ///
    /// The server keeps it encrypted with the job, for `job retry`. NAME alone also keeps the value out of your shell's
    /// history.
    #[arg(long, value_name = "NAME[=VALUE]")]
    env: Vec<String>,
    /// Like --env, and its value is replaced by *** in the output. May be repeated.
    #[arg(long, value_name = "NAME[=VALUE]")]
    secret_env: Vec<String>,
    /// Like --secret-env, with the value of a secret of `hearsay secret set`. May be repeated.
    #[arg(long, value_name = "VARIABLE=NAME")]
    secret: Vec<String>,
    /// File at the hosts with secrets for the command's environment: a line NAME=value for each. Values of 6
    /// bytes or more are replaced by *** in the output.
    ///
    /// Nothing is expanded or executed. A line may begin with `export`, and # begins a comment line. An unquoted value
    /// is the rest of its line. A quoted one is read as sh reads a word, and may span lines. An ambiguous line such as
    /// `A=x #y` fails the task. With the line `# hearsay: literal`, there is no `export` and no escape, and only a pair
    /// of quotes around a whole value is removed.
    #[arg(long, value_name = "PATH")]
    env_file: Option<String>,
}

/// The job that the arguments describe, and how to submit it.
struct PreparedJob {
    spec: NewJob,
    submit: SubmitFlags,
    dry_run: bool,
}

impl ExecArguments {
    pub(crate) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        let PreparedJob { spec, submit, dry_run } = self.prepare()?;
        if dry_run {
            return submit::print_plan(client, &spec, json).await;
        }

        submit.run(client, &spec, json).await
    }

    /// Returns whether the job is to be submitted through Kafka (`--via`).
    #[cfg(feature = "kafka")]
    pub(crate) fn is_via(&self) -> bool {
        self.via.is_given()
    }

    /// Submits and follows the job through Kafka instead of the HTTP API.
    #[cfg(feature = "kafka")]
    pub(crate) async fn run_via(self, json: bool) -> Result<(), Error> {
        let via = self.via.clone();
        let PreparedJob { spec, submit, .. } = self.prepare()?;
        submit.run_via(&via, &spec, json).await
    }

    fn prepare(self) -> Result<PreparedJob, Error> {
        let Self {
            command,
            launch,
            exclusive,
            dry_run,
            target,
            submit,
            ..
        } = self;
        launch.refuse_unused_input()?;
        let (name, exec, options) = launch.into_exec(command)?;
        let mut spec = target.into_job(&name, Action::Exec(exec), options)?;
        spec.exclusive = exclusive.then_some(true);
        Ok(PreparedJob { spec, submit, dry_run })
    }
}

impl LaunchFlags {
    /// Returns whether `--stdin` or `--script` consumes standard input.
    pub(super) fn reads_input(&self) -> bool {
        self.stdin || self.script.as_deref().is_some_and(is_standard_input)
    }

    /// Fails if there is standard input, and no flag says what becomes of it.
    pub(super) fn refuse_unused_input(&self) -> Result<(), Error> {
        if self.reads_input() || self.no_stdin {
            return Ok(());
        }
        stdin::refuse_unused()
    }

    /// Returns a name for the job, its action, and the options with which the hosts run the action.
    ///
    /// It may re-execute this program to hide the values of `--env`, so call it before anything is read or printed.
    pub(super) fn into_exec(self, command: Vec<String>) -> Result<(String, Exec, HostOptions), Error> {
        let Self {
            shell,
            script,
            stdin,
            user,
            cwd,
            env,
            secret_env,
            secret,
            env_file,
            ..
        } = self;
        if env.iter().chain(&secret_env).any(|variable| variable.contains('=')) {
            hide_env_values();
        }

        let mut options = HostOptions {
            user,
            cwd,
            env: parse_variables("--env", &env)?,
            secret_env: parse_variables("--secret-env", &secret_env)?,
            secrets: secret::parse_references(&secret)?,
            ..HostOptions::default()
        };

        if let Some(path) = &script {
            if stdin && is_standard_input(path) {
                return Err(Error::Usage(
                    "--script and --stdin cannot both read standard input".to_owned(),
                ));
            }
            let path = if is_standard_input(path) {
                Path::new("/dev/stdin")
            } else {
                path.as_path()
            };
            options.script = Some(input::read_script(path)?);
        }

        options.stdin = stdin.then(stdin::read).transpose()?;

        let (name, command) = name_and_command(command, shell, script.as_deref())?;
        Ok((name, Exec { command, env_file }, options))
    }
}

pub(super) fn is_standard_input(path: &Path) -> bool {
    path == "-" || path == "/dev/stdin"
}

/// Returns the name of the job, and its program with the arguments. `rest` has the words after `--`.
#[allow(clippy::option_option, reason = "as in `LaunchFlags`")]
fn name_and_command(
    rest: Vec<String>,
    shell: Option<Option<String>>,
    script: Option<&Path>,
) -> Result<(String, Vec<String>), Error> {
    if let Some(line) = shell {
        let line = match (line, rest.is_empty()) {
            (Some(line), true) => line,
            (None, false) => rest.join(" "),
            _ => {
                return Err(Error::Usage(
                    "--shell needs one line: --shell 'LINE', or --shell -- 'LINE'".to_owned(),
                ));
            }
        };
        if line.trim().is_empty() {
            return Err(Error::Usage("the line of --shell is empty: write a command".to_owned()));
        }
        return Ok((line.clone(), vec!["sh".to_owned(), "-c".to_owned(), line]));
    }

    let name = script.map(|path| {
        path.file_name()
            .filter(|_| !is_standard_input(path))
            .unwrap_or("script".as_ref())
    });
    let command: Vec<String> = name
        .map(|name| name.to_string_lossy().into_owned())
        .into_iter()
        .chain(rest)
        .collect();

    if let [program] = &command[..]
        && script.is_none()
        && program.contains([' ', '|', ';', '&', '>'])
    {
        output::warn("warning: the whole command is taken as the name of a program. Add --shell to run it with sh");
    }
    Ok((command.join(" "), command))
}

/// Returns the environment variables that the values of a flag define. A bare name takes its value from the local
/// environment. `flag_name` is the flag's name, for error messages.
fn parse_variables(flag_name: &str, flags: &[String]) -> Result<BTreeMap<String, String>, Error> {
    let read = |flag: &String| match flag.split_once('=') {
        Some((name, value)) => Ok((name.to_owned(), value.to_owned())),
        None => match std::env::var(format!("{HIDDEN_ENV_PREFIX}{flag}")).or_else(|_| std::env::var(flag)) {
            Ok(value) => Ok((flag.clone(), value)),
            Err(error) => Err(Error::Usage(format!(
                "{flag_name} {flag}: {error}. Export it, or write {flag_name} {flag}=VALUE"
            ))),
        },
    };
    flags.iter().map(read).collect()
}

/// Re-executes this program with the values of `--env` and `--secret-env` moved from its arguments into its
/// environment, because every user can list the arguments of a process. Returns only if that fails.
fn hide_env_values() {
    let Ok(program) = std::env::current_exe() else {
        return;
    };
    let mut arguments = std::env::args_os();
    let mut command = Command::new(program);
    command.arg0(arguments.next().unwrap_or_default());

    let mut follows_flag = false;
    while let Some(argument) = arguments.next() {
        let text = argument.to_str().unwrap_or_default();
        let joined = ["--env=", "--secret-env="]
            .into_iter()
            .find_map(|flag| Some((flag, text.strip_prefix(flag)?)));
        let variable = if follows_flag { Some(("", text)) } else { joined };
        follows_flag = matches!(text, "--env" | "--secret-env");

        match variable.and_then(|(flag, variable)| Some((flag, variable.split_once('=')?))) {
            Some((flag, (name, value))) => command
                .arg(format!("{flag}{name}"))
                .env(format!("{HIDDEN_ENV_PREFIX}{name}"), value),
            None if text == "--" => command.arg(text).args(&mut arguments),
            None => command.arg(&argument),
        };
    }

    let error = command.exec();
    output::warn(format_args!(
        "warning: the values of --env stay visible in the process list ({error}): use --env NAME"
    ));
}

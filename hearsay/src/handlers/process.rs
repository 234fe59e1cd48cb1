//! Runs the process of one event handler for one entry of the agent's history. If the entry is a query, the handler's
//! output becomes the reply.
//!
//! A handler is either a *script*, which is a shell command from Serf's configuration and has no time limit, or a
//! *program* with its arguments, from `hearsay on`.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::{self, PipeWriter, Read as _};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use anyhow::{Result, anyhow, bail, ensure};
use gossip_node::RESPONSE_MAX;
use rustix::io::Errno;
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::unix::pipe;
use tokio::process::{Child, Command};
use tokio::time::timeout;
use tracing::{debug, warn};

use super::HandlerAction;
use crate::output::escape;

const SHELL: &str = "/bin/sh";

/// The number of bytes that are kept from the end of a handler's output, except for a request. This is more than the
/// answer to a query can hold.
const OUTPUT_BYTES_MAX: usize = 64 << 10;

/// The number of bytes from the end of a handler's output that a message quotes.
const EXCERPT_BYTES_MAX: usize = 1 << 10;

/// The number of bytes that Linux reads of a script's `#!` line.
const SHEBANG_BYTES_MAX: u64 = 256;

/// The time after which the log warns that a script is holding up the other handlers.
const SLOW_WARNING_DELAY: Duration = Duration::from_secs(10);

/// The agent's environment variables that its scripts do not inherit: secrets, and its connection to systemd.
const PRIVATE_VARIABLES: [&str; 5] = [
    "HEARSAY_TOKEN",
    "HEARSAY_SERVER",
    "NOTIFY_SOCKET",
    "WATCHDOG_PID",
    "WATCHDOG_USEC",
];

/// One run of a handler.
pub(super) struct Invocation<'a> {
    pub(super) action: &'a HandlerAction,
    pub(super) variables: Vec<(String, OsString)>,
    pub(super) input: Vec<u8>,
    pub(super) reply: ExpectedReply,
}

/// The reply that the sender of an entry waits for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ExpectedReply {
    None,
    /// An answer to a query. It is optional: by default, a handler that prints nothing does not answer.
    Answer,
    /// The response to a request. `is_named` is true if the handler's filter has the request's name. By default only
    /// such a handler responds with empty output, since other handlers may just observe the request.
    Response {
        is_named: bool,
    },
}

/// A running handler. Dropping it kills the handler's process group, unless the process has already been waited for.
struct HandlerProcess {
    child: Child,
    /// The pipe with the handler's captured output. Standard error shares it, except with `--stdout-response`.
    output: Option<pipe::Receiver>,
}

impl Invocation<'_> {
    /// Runs the handler to its end. Returns the reply to send, or `None` if the entry needs none or the handler has
    /// none.
    pub(super) async fn run(self) -> Result<Option<Vec<u8>>> {
        let process = self
            .spawn()
            .map_err(|error| anyhow!("cannot start: {}", self.explain_spawn_error(&error)))?;

        // For a request, two more bytes are kept: one for a final newline, and one to notice that the output is too
        // long.
        let is_request = matches!(self.reply, ExpectedReply::Response { .. });
        let output_max = if is_request { RESPONSE_MAX + 2 } else { OUTPUT_BYTES_MAX };
        let mut finish = std::pin::pin!(process.finish(&self.input, output_max));
        let finished = match *self.action {
            HandlerAction::Program { timeout: limit, .. } => {
                let killed = |_| anyhow!("killed after {}", humantime::format_duration(limit));
                timeout(limit, finish).await.map_err(killed)?
            }
            HandlerAction::Script(_) => match timeout(SLOW_WARNING_DELAY, &mut finish).await {
                Ok(finished) => finished,
                Err(_) => {
                    warn!(
                        "{} has run for {SLOW_WARNING_DELAY:?}, and other handlers may wait for it",
                        self.action
                    );
                    finish.await
                }
            },
        };

        let (status, mut output) = finished?;
        ensure!(status.success(), "ended with {status}{}", excerpt(&output));
        debug!("{} succeeded{}", self.action, excerpt(&output));

        let must_respond = self.reply == ExpectedReply::Response { is_named: true } || self.responds_with_stdout();
        if self.reply == ExpectedReply::None || (output.is_empty() && !must_respond) {
            return Ok(None);
        }

        let is_truncated = output.len() == output_max;
        if matches!(self.action, HandlerAction::Program { .. }) {
            while output.ends_with(b"\n") {
                output.pop();
            }
        }

        if is_request && (is_truncated || output.len() > RESPONSE_MAX) {
            bail!("it printed more than the {RESPONSE_MAX} bytes that a response can have");
        }
        Ok(Some(output))
    }

    fn responds_with_stdout(&self) -> bool {
        matches!(self.action, HandlerAction::Program { stdout_response: true, .. })
    }

    /// Spawns the handler. Its output is captured if it is needed for a reply, or if the handler is a script.
    fn spawn(&self) -> io::Result<HandlerProcess> {
        let is_captured = self.reply != ExpectedReply::None || matches!(self.action, HandlerAction::Script(_));
        let (reader, writer) = is_captured.then(io::pipe).transpose()?.unzip();
        let output = reader
            .map(|reader| pipe::Receiver::from_owned_fd(reader.into()))
            .transpose()?;
        let command = |program: &OsStr| self.build_command(program, writer.as_ref());

        let child = match self.action {
            HandlerAction::Script(script) => PRIVATE_VARIABLES
                .iter()
                .fold(command(SHELL.as_ref())?.args(["-c", script]), Command::env_remove)
                .spawn(),
            HandlerAction::Program { arguments, .. } => match command(&arguments[0])?.args(&arguments[1..]).spawn() {
                // A file without `#!` cannot be executed directly, but a shell runs it as a script. Passed this way,
                // the arguments are not interpreted by the shell.
                Err(error) if Errno::from_io_error(&error) == Some(Errno::NOEXEC) => command(SHELL.as_ref())?
                    .args(["-c", r#"exec "$0" "$@""#])
                    .args(arguments)
                    .spawn(),
                spawned => spawned,
            },
        };
        Ok(HandlerProcess { child: child?, output })
    }

    /// Explains why the handler could not start. The system reports a missing interpreter as if the script itself were
    /// missing, so this reads the script's `#!` line.
    fn explain_spawn_error(&self, error: &io::Error) -> String {
        let mut head = Vec::new();
        if let (HandlerAction::Program { arguments, .. }, io::ErrorKind::NotFound) = (self.action, error.kind()) {
            let _ = File::open(&arguments[0]).and_then(|file| file.take(SHEBANG_BYTES_MAX).read_to_end(&mut head));
        }

        let head = String::from_utf8_lossy(&head);
        let shebang = head.split('\n').next().and_then(|line| line.strip_prefix("#!"));
        match shebang {
            Some(line) if line.ends_with('\r') => "it has Windows line endings (CRLF): save it with LF".to_owned(),
            Some(line) => format!("its interpreter {:?} does not exist", line.trim()),
            None => error.to_string(),
        }
    }

    /// Prepares a command that runs in a process group of its own, and writes to the pipe `output` if one is given.
    fn build_command(&self, program: &OsStr, output: Option<&PipeWriter>) -> io::Result<Command> {
        let mut command = Command::new(program);
        command
            .process_group(0)
            .stdin(Stdio::piped())
            .envs(self.variables.iter().cloned());
        if let Some(output) = output {
            command.stdout(output.try_clone()?);
            if !self.responds_with_stdout() {
                command.stderr(output.try_clone()?);
            }
        }
        Ok(command)
    }
}

impl HandlerProcess {
    /// Writes the input to the process, and waits until it has closed its output and exited. Returns its exit status
    /// and the last `output_max` bytes of its output.
    async fn finish(mut self, input: &[u8], output_max: usize) -> io::Result<(ExitStatus, Vec<u8>)> {
        let stdin = self.child.stdin.take();
        // Write errors are ignored, because not every handler reads its input.
        let write = async { stdin?.write_all(input).await.ok() };
        let (_, output) = tokio::join!(write, read_tail(self.output.take(), output_max));
        Ok((self.child.wait().await?, output?))
    }
}

impl Drop for HandlerProcess {
    fn drop(&mut self) {
        // A process that has been waited for has no ID any more, so its group is not killed. It may have left
        // background processes on purpose.
        if let Some(group) = self.child.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
            let _ = kill_process_group(group, Signal::KILL);
        }
    }
}

/// Reads a pipe to its end, and returns the last `bytes_max` bytes.
async fn read_tail(pipe: Option<pipe::Receiver>, bytes_max: usize) -> io::Result<Vec<u8>> {
    let mut output = Vec::new();
    if let Some(mut pipe) = pipe {
        while pipe.read_buf(&mut output).await? > 0 {
            if output.len() >= 2 * bytes_max {
                output.drain(..output.len() - bytes_max);
            }
        }
    }

    output.drain(..output.len().saturating_sub(bytes_max));
    Ok(output)
}

/// Returns a suffix for a message that quotes the end of the output. It is empty if the handler printed nothing.
fn excerpt(output: &[u8]) -> String {
    let tail = output[output.len().saturating_sub(EXCERPT_BYTES_MAX)..].trim_ascii();
    if tail.is_empty() {
        String::new()
    } else {
        format!("; it printed: {}", escape(&String::from_utf8_lossy(tail)))
    }
}

//! Runs the command of the setting `join_command`, whose output lists the agent's seeds.
//!
//! The library decides when the command runs, and ends a run that takes too long by dropping its future.
//!
//! The output may have CRLF line endings and a byte order mark. A list with only the agent's own address makes the
//! agent a cluster of one.

use std::process::Stdio;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::process::{Child, Command};
use tokio::time::timeout;
use tracing::warn;

const SHELL: &str = "/bin/sh";

/// The maximum size of the command's output, in bytes.
const OUTPUT_BYTES_MAX: usize = 256 << 10;

/// The number of bytes at the end of the command's standard error that are logged.
const MESSAGE_BYTES_MAX: usize = 1024;

/// The time for which a pipe is still read after the command has exited. A daemon that the command has started may keep
/// it open.
const LINGER_TIMEOUT: Duration = Duration::from_millis(100);

/// The length of the longest seed: a DNS name with a prefix and a port.
const SEED_LEN_MAX: usize = 270;

#[derive(Debug, Clone)]
pub(super) struct JoinCommand {
    line: Arc<str>,
    /// The standard error of the last run if that has failed, so that the same message is not logged again and again.
    logged_message: Arc<Mutex<String>>,
}

/// A running command. Dropping it kills the command's process group, unless the command has been waited for.
struct RunningCommand(Child);

impl JoinCommand {
    pub(super) fn new(line: &str) -> Self {
        Self { line: line.into(), logged_message: Arc::default() }
    }

    /// Runs the command once, and returns its seeds.
    ///
    /// Anybody may read the error at `/readyz`. So it quotes neither the command nor its standard error, which may have
    /// secrets. The standard error goes to the log.
    pub(super) async fn run(self) -> Result<Vec<String>> {
        let mut message = Vec::new();
        let result = self
            .read_output(&mut message)
            .await
            .and_then(|output| parse_seeds(&output));

        let message = if result.is_err() {
            String::from_utf8_lossy(&message).into_owned()
        } else {
            String::new()
        };
        let mut logged = self.logged_message.lock().unwrap_or_else(PoisonError::into_inner);
        if *logged != message && !message.trim().is_empty() {
            warn!("join_command has written {:?}", message.trim());
        }
        *logged = message;

        // The agent displays only the outermost message, so that includes the causes.
        result.map_err(|reason| anyhow!("join_command {reason:#}"))
    }

    /// Returns the standard output of a successful run, and leaves the end of its standard error in `message`.
    async fn read_output(&self, message: &mut Vec<u8>) -> Result<Vec<u8>> {
        let mut shell = Command::new(SHELL);
        shell.arg("-c").arg(&*self.line).process_group(0);
        shell.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let child = shell
            .spawn()
            .with_context(|| format!("needs {SHELL}, which does not start"))?;
        let mut command = RunningCommand(child);

        let stderr = command.0.stderr.take().expect("it is piped");
        let mut read_message = std::pin::pin!(keep_tail(stderr, message));
        let mut finish = std::pin::pin!(command.finish());
        tokio::select! {
            () = &mut read_message => finish.await,
            result = &mut finish => {
                let _ = timeout(LINGER_TIMEOUT, read_message).await;
                result
            }
        }
    }
}

impl RunningCommand {
    /// Reads the standard output until the command has exited.
    async fn finish(mut self) -> Result<Vec<u8>> {
        let stdout = self.0.stdout.take().expect("it is piped");
        let mut stdout = stdout.take(OUTPUT_BYTES_MAX as u64 + 1);
        let mut output = Vec::new();

        let read = {
            let mut read = std::pin::pin!(stdout.read_to_end(&mut output));
            tokio::select! {
                result = &mut read => Some(result),
                _ = self.0.wait() => timeout(LINGER_TIMEOUT, read).await.ok(),
            }
        };
        read.transpose().context("cannot be read")?;
        if output.len() > OUTPUT_BYTES_MAX {
            bail!("prints more than {OUTPUT_BYTES_MAX} bytes: let it print only seeds");
        }

        match self.0.wait().await {
            Ok(status) if status.success() => Ok(output),
            Ok(status) => Err(anyhow!(
                "has failed with {status}; the agent's log has its standard error"
            )),
            Err(error) => Err(anyhow!("cannot be waited for: {error}")),
        }
    }
}

impl Drop for RunningCommand {
    fn drop(&mut self) {
        // A process that has been waited for has no ID any more.
        if let Some(group) = self.0.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
            let _ = kill_process_group(group, Signal::KILL);
        }
    }
}

/// Reads a pipe to its end, and keeps its last bytes in `tail`.
async fn keep_tail(mut pipe: impl AsyncRead + Unpin, tail: &mut Vec<u8>) {
    let mut buffer = vec![0; 8192];
    while let Ok(len @ 1..) = pipe.read(&mut buffer).await {
        tail.extend_from_slice(&buffer[..len]);
        tail.drain(..tail.len().saturating_sub(MESSAGE_BYTES_MAX));
    }
}

/// Splits the output at white space and commas. It refuses output that is not a list of seeds, such as JSON, whose
/// words would otherwise be sent to the name server.
fn parse_seeds(output: &[u8]) -> Result<Vec<String>> {
    let text =
        hearsay_base::text::decode(output).map_err(|error| anyhow!("prints no UTF-8 text in line {}", error.line))?;
    let is_seed_character = |c: char| c.is_ascii_alphanumeric() || ".-_:[]+%".contains(c);

    let mut seeds = Vec::new();
    for (number, line) in (1..).zip(text.lines()) {
        for word in line.split(',').flat_map(str::split_whitespace) {
            if word.len() > SEED_LEN_MAX || !word.chars().all(is_seed_character) {
                bail!("prints something other than HOST or HOST:PORT in line {number}");
            }
            seeds.push(word.to_owned());
        }
    }

    if seeds.is_empty() {
        bail!("prints no seed");
    }
    Ok(seeds)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_exit_of_the_shell_ends_a_run_although_a_child_holds_its_output() {
        let run = |line| timeout(Duration::from_secs(4), JoinCommand::new(line).run());
        assert_eq!(run("sleep 5 & echo h1 h2").await.unwrap().unwrap(), ["h1", "h2"]);
        assert!(format!("{:#}", run("sleep 5 & echo h1; exit 3").await.unwrap().unwrap_err()).contains("has failed"));
    }
}

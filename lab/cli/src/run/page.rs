//! Serves the live page for as long as a run lasts.

use std::io::{IsTerminal as _, Write as _};
use std::path::Path;
use std::process::Stdio;

use anyhow::Context as _;
use master::signals::Signals;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Child;

use super::{RunArguments, own_command_line, say};
use crate::tool::Tool;

pub(super) struct LivePage {
    address: String,
    _server: Child,
}

impl LivePage {
    /// Starts the page, and prints its address.
    pub(super) async fn start(arguments: &RunArguments) -> anyhow::Result<Self> {
        let mut command = Tool::Page.command()?;
        if let Some(port) = arguments.port {
            command.arg(format!("--port={port}"));
        }
        if let (None, Ok(earlier)) = (&arguments.resume, arguments.out.join("latest").read_link()) {
            command.arg("--after").arg(earlier);
        }
        command
            .arg("--")
            .arg(arguments.resume.as_ref().unwrap_or(&arguments.out));

        // In a process group of its own, Ctrl-C does not end it before the master has saved the records.
        command.process_group(0).kill_on_drop(true).stdout(Stdio::piped());
        let mut server = command.spawn().context("cannot start the page")?;

        let output = BufReader::new(server.stdout.take().expect("it is piped"));
        let address = output
            .lines()
            .next_line()
            .await?
            .context("the page did not start: see above")?;
        let _ = writeln!(std::io::stdout(), "{address}");
        Ok(Self { address, _server: server })
    }

    /// Keeps the page open for a user at a terminal. Without one, says how to open it again.
    pub(super) async fn close(self, result: &Path, is_complete: bool, signals: &mut Signals) {
        if !is_complete || !std::io::stdin().is_terminal() {
            let command = own_command_line(["page".into(), result.into()]);
            return say(&format!("To see the page again: {command}"));
        }

        say(&format!("{} stays open until you press Enter", self.address));
        // A read of tokio's own cannot be cancelled, and would keep the program from ending after a signal.
        let (sender, entered) = tokio::sync::oneshot::channel();
        std::thread::spawn(move || sender.send(std::io::stdin().read_line(&mut String::new())));
        tokio::select! {
            _ = entered => {}
            _ = signals.next() => {}
        }
    }
}

//! Tests that the commands of the control plane do the right thing without options, or refuse before they change
//! anything. The tests type shell lines, as an administrator does.

mod files;
mod masking;
mod rights;

use std::path::Path;
use std::process::Command;

use crate::jobs::Demo;
use crate::support::{CommandOutput, clean_command};

impl Demo {
    /// Returns a command that runs a line of Bash in the demo's folder, with its login and with `hearsay` in `PATH`.
    fn bash_command(&self, line: &str) -> Command {
        let programs = Path::new(env!("CARGO_BIN_EXE_hearsay")).parent().unwrap();
        let mut command = clean_command("bash");
        command
            .args(["-c", line])
            .current_dir(self.0.path(""))
            .env(
                "PATH",
                format!("{}:{}", programs.display(), std::env::var("PATH").unwrap()),
            )
            .env("HEARSAY_LOGIN", self.0.path("login.toml"));
        command
    }

    fn bash(&self, line: &str) -> CommandOutput {
        self.bash_command(line).output().unwrap().into()
    }

    /// Runs lines that must all succeed, and returns their standard output.
    #[track_caller]
    fn bash_ok(&self, lines: &str) -> String {
        let ended = self.bash(&format!("set -e\n{lines}"));
        assert_eq!(ended.code, Some(0), "{lines}: {ended:?}");
        ended.stdout
    }

    /// Runs a line that must exit with `code`, and must print `text` on either stream.
    #[track_caller]
    fn assert_fails(&self, line: &str, code: i32, text: &str) {
        let ended = self.bash(line);
        let is_explained = ended.stdout.contains(text) || ended.stderr.contains(text);
        assert!(ended.code == Some(code) && is_explained, "{line}: {ended:?}");
    }
}

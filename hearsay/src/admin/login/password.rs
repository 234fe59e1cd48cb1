//! Reads passwords from standard input, without echo if that is a terminal.

use std::io::{self, IsTerminal as _};

use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};

use crate::error::Error;
use crate::output;

/// Reads a new password for an account. A terminal does not show what is typed, so there it asks twice to catch typing
/// errors.
pub(crate) fn read_new_password(name: &str) -> Result<String, Error> {
    let password = read_password(&format!("new password of {name}: "))?;
    if io::stdin().is_terminal() && read_password("the same again: ")? != password {
        return Err(Error::Failed(
            "these were two different passwords: try again".to_owned(),
        ));
    }
    Ok(password)
}

pub(super) fn read_password(prompt: &str) -> Result<String, Error> {
    read_secret(prompt).map_err(|error| Error::Failed(format!("cannot read a password: {error}")))
}

/// Reads one line. On a terminal, it prints the prompt first and turns off the echo.
fn read_secret(prompt: &str) -> io::Result<String> {
    let input = io::stdin();
    let mut line = String::new();
    if !input.is_terminal() {
        input.read_line(&mut line)?;
        return Ok(line.trim_end_matches(['\r', '\n']).to_owned());
    }

    output::prompt(prompt);
    let original = tcgetattr(&input)?;
    let mut without_echo = original.clone();
    without_echo.local_modes.remove(LocalModes::ECHO);
    tcsetattr(&input, OptionalActions::Flush, &without_echo)?;

    // An error is returned only after the echo has been restored.
    let read = input.read_line(&mut line);
    tcsetattr(&input, OptionalActions::Flush, &original)?;
    output::prompt("\n");
    read.map(|_| line.trim_end_matches(['\r', '\n']).to_owned())
}

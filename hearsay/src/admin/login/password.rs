//! Reads passwords and other secrets from standard input, without echo if that is a terminal.

use std::io::{self, IsTerminal as _};

use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};

use crate::error::Error;
use crate::output;

/// Reads a new password for an account.
pub(crate) fn read_new_password(name: &str) -> Result<String, Error> {
    read_twice(&format!("new password of {name}: "), "password")
}

/// Reads one line, which errors call `noun`. A terminal does not show what is typed, so there it asks twice to catch
/// typing errors.
pub(crate) fn read_twice(prompt: &str, noun: &str) -> Result<String, Error> {
    let line = read_hidden(prompt, noun)?;
    if io::stdin().is_terminal() && read_hidden("the same again: ", noun)? != line {
        return Err(Error::Failed(format!("these were two different {noun}s: try again")));
    }
    Ok(line)
}

/// Reads one line, which errors call `noun`, and which a terminal does not show.
pub(crate) fn read_hidden(prompt: &str, noun: &str) -> Result<String, Error> {
    read_secret(prompt).map_err(|error| Error::Failed(format!("cannot read a {noun}: {error}")))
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

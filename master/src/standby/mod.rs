//! Runs the cluster of an experiment on several machines. A *standby* is a process that runs one node on behalf of a
//! master on another machine.
//!
//! An existing scheduler, such as Docker Swarm or Slurm, starts `gossip-master standby` once for each node. Every
//! standby connects to a master that runs with `--await-nodes`, and both prove that they know a shared token. The
//! master then has each standby start, kill and restart its node, so a plan runs as it does on one machine. The token
//! never crosses the network, but the connections are not encrypted.

mod awaited;
mod host;
mod protocol;

use std::path::Path;

use gossip_records::token::{self, Token};

pub(crate) use self::awaited::StandbyBackend;
pub(crate) use self::host::{Options, run};
use crate::backend::BackendError;

/// The default TCP port at which a master waits for standbys. Their nodes connect to the port after it.
pub(crate) const PORT: u16 = 7402;

/// The minimum length of a token, so that the token cannot be guessed from a captured proof.
const TOKEN_BYTES_MIN: usize = 16;

/// Reads the shared token from a file, or else from the environment.
pub(crate) fn read_shared_token(file: Option<&Path>) -> Result<Token, BackendError> {
    let advice = "make one with `openssl rand -hex 16 > FILE`, and give master and standbys --token-file FILE";
    let (source, secret) = match file {
        Some(file) => (
            file.display().to_string(),
            gossip_plan::file::read_text(file).map_err(|why| why.to_string()),
        ),
        None => (
            token::VARIABLE.to_owned(),
            std::env::var(token::VARIABLE).map_err(|why| why.to_string()),
        ),
    };

    let fail = |why| BackendError::new(format!("read the token from {source}"), format!("{why}: {advice}"));
    let secret = secret.map_err(fail)?;
    let secret = hearsay_base::text::strip_bom(&secret).trim();
    if secret.len() < TOKEN_BYTES_MIN || secret.contains(char::is_control) {
        return Err(fail(format!(
            "a token is one line of {TOKEN_BYTES_MIN} characters or more"
        )));
    }

    Ok(Token::new(secret.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_the_same_however_its_file_was_saved() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let read = |text: &str| {
            std::fs::write(file.path(), text).unwrap();
            read_shared_token(Some(file.path()))
                .map(|token| token.secret().to_owned())
                .map_err(|error| error.to_string())
        };

        for text in [
            "0123456789abcdef",
            "0123456789abcdef\n",
            "\u{feff}0123456789abcdef \r\n\r\n",
        ] {
            assert_eq!(read(text).unwrap(), "0123456789abcdef");
        }
        for text in ["", "secret", "0123456789\nabcdef"] {
            assert!(read(text).unwrap_err().contains("16 characters"), "{text}");
        }
    }
}

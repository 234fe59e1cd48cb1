//! Implements `hearsay keygen`, which prints a random key for encrypting gossip, as a line for a keyring file.

use rand::TryRng as _;
use rand::rngs::SysRng;

use crate::error::Error;
use crate::output;

#[derive(Debug, clap::Args)]
pub(crate) struct KeygenArguments {
    /// Number of the key, from 0 to 255. Each key of a file has its own.
    #[arg(default_value_t = 1)]
    id: u8,
}

impl KeygenArguments {
    pub(crate) fn run(&self) -> Result<(), Error> {
        let mut secret = [0; 32];
        SysRng.try_fill_bytes(&mut secret).map_err(Error::failed)?;
        output::print(format!("{} {}", self.id, hex::encode(secret)))
    }
}

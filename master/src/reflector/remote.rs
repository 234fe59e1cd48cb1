//! Carries the master's instructions to the reflector. They travel over a Unix socket, one JSON object per line,
//! because on Docker the master is in a container and the reflector is on the host.

use std::io;
use std::path::Path;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::task::JoinHandle;

use super::Reflector;
use super::protocol::{Instruction, ReflectorResponse, ReflectorTally};
use crate::backend::BackendError;

/// Time limit for a response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// A reflector that takes instructions from a Unix socket. Dropping the server stops the reflector.
#[derive(Debug)]
pub(crate) struct ReflectorServer(JoinHandle<()>);

impl ReflectorServer {
    /// Listens at `path`, which must be in a folder that only this user can enter.
    pub(crate) fn listen(reflector: Reflector, path: &Path) -> Result<Self, BackendError> {
        let listener = UnixListener::bind(path)
            .map_err(|why| BackendError::new(format!("listen for the reflector at {}", path.display()), why))?;

        Ok(Self(tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let mut stream = BufReader::new(stream);
                while let Ok(instruction) = read_message(&mut stream).await {
                    let response = reflector.call(instruction).await;
                    if write_message(&mut stream, &response).await.is_err() {
                        break;
                    }
                }
            }
        })))
    }
}

impl Drop for ReflectorServer {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// The master's connection to a [`ReflectorServer`].
#[derive(Debug)]
pub(crate) struct ReflectorClient(BufReader<UnixStream>);

impl ReflectorClient {
    pub(crate) async fn connect(path: &Path) -> Result<Self, BackendError> {
        let fail = |why| BackendError::new(format!("reach the reflector at {}", path.display()), why);
        Ok(Self(BufReader::new(UnixStream::connect(path).await.map_err(fail)?)))
    }

    /// Sends an instruction, and waits until the reflector has carried it out. Only `Instruction::Collect` returns a
    /// tally, which sums up what the reflector has done since it was last reset.
    pub(crate) async fn call(&mut self, instruction: &Instruction) -> Result<Option<ReflectorTally>, BackendError> {
        let exchange = async {
            write_message(&mut self.0, instruction).await?;
            read_message::<ReflectorResponse>(&mut self.0).await
        };

        let response = tokio::time::timeout(RESPONSE_TIMEOUT, exchange)
            .await
            .unwrap_or_else(|elapsed| Err(elapsed.into()));
        response
            .unwrap_or_else(|error| Err(error.to_string()))
            .map_err(|why| BackendError::new("instruct the reflector", why))
    }
}

async fn read_message<T: DeserializeOwned>(stream: &mut BufReader<UnixStream>) -> io::Result<T> {
    let mut line = String::new();
    if stream.read_line(&mut line).await? == 0 {
        return Err(io::Error::other("it has ended"));
    }
    Ok(serde_json::from_str(&line)?)
}

async fn write_message(stream: &mut BufReader<UnixStream>, value: &impl Serialize) -> io::Result<()> {
    let mut line = serde_json::to_vec(value)?;
    line.push(b'\n');
    stream.write_all(&line).await
}

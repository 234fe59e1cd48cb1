//! Enrols a machine as a host of a control server, and keeps the resulting credentials in the agent's data folder.
//!
//! To enrol, the agent presents a join token together with a random key, which identifies the host from then on. The
//! data folder has these entries:
//!
//! ```text
//! lock       held by the agent, with its process number
//! server     join token of the enrolment and key, as `server.new` until the server has granted them
//! address    the server's present address, if it is not that of the enrolment
//! keyring    key of the gossip network, as the server sent it
//! hardware   UUID of the machine that was enrolled, if its firmware has one
//! machine    identity of the machine, if /etc/machine-id does not serve
//! ssh        the way to the machine, if it is a host by SSH. Its tasks take turns with the locks `login.N`
//! orders/    a folder for each order (see `control/core/src/host/orders.rs`)
//! ```

use std::fs::{self, File};
use std::io::{self, BufRead as _, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use gossip_node::{Config, keyring_file};
use hearsay_base::atomic::{self, write};
use hearsay_base::stored;
use hearsay_control::host::Orders;
use hearsay_control::session::grpc::proto::{EnrolReply, EnrolRequest};
use hearsay_control::session::token::JoinToken;
use rand::TryRng as _;
use rand::rngs::SysRng;
use serde::{Deserialize, Serialize};
use tonic::Code;
use tracing::{info, warn};

use super::machine::Machine;
use super::session;
use crate::Error;

/// The interval between two attempts to enrol.
const ENROL_RETRY_DELAY: Duration = Duration::from_secs(2);

/// The longest line with a join token that is read from standard input, in bytes.
const TOKEN_LINE_BYTES_MAX: u64 = 64 << 10;

/// The advice for an unreadable file that an enrolment can do without.
const UNREADABLE_REMEDY: &str = "Restore it, or move it away to enrol without it";

/// The firmware's UUID of the machine. A hypervisor gives a clone another one. Only root can read it.
const HARDWARE_UUID_FILE: &str = "/sys/class/dmi/id/product_uuid";

/// The join token from standard input. It is kept here because the input can be read only once.
static STDIN_TOKEN: OnceLock<String> = OnceLock::new();

/// The data folder and credentials of an enrolled agent.
#[derive(Debug)]
pub(crate) struct HostIdentity {
    data: PathBuf,
    token: JoinToken,
    /// The random secret with which this host authenticates to the server.
    key: String,
    /// The lock of the data folder, which is held until the process exits.
    _lock: File,
}

/// The content of the files `server` and `server.new`.
#[derive(Serialize, Deserialize)]
struct SavedEnrolment {
    token: String,
    key: String,
}

impl SavedEnrolment {
    fn read(file: &Path) -> io::Result<Option<Self>> {
        stored::read(file)?.as_deref().map(Self::parse).transpose()
    }

    /// Reads `server.new`, which belongs to an unfinished enrolment. A truncated file counts as missing: older versions
    /// wrote it in place, so a crash before the request may have cut it short.
    fn read_pending(file: &Path) -> Result<Option<Self>, Error> {
        let parse = |text: String| Self::parse(text.trim_end_matches('\0'));
        match stored::read(file).and_then(|text| text.map(parse).transpose()) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(None),
            read => read.map_err(|error| unreadable_error(file, &error)),
        }
    }

    fn parse(text: &str) -> io::Result<Self> {
        let saved: Self = serde_json::from_str(text)?;
        if saved.token.parse::<JoinToken>().is_err() {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "its join token is damaged"));
        }
        Ok(saved)
    }

    /// Returns the token to use if `given` is the token of this enrolment, perhaps with another server address. Returns
    /// `None` if it belongs to another enrolment.
    fn updated_token(&self, given: &JoinToken) -> Option<JoinToken> {
        given.succeeding(&self.token.parse().ok()?)
    }
}

impl HostIdentity {
    /// Locks the agent's data folder, and enrols the machine unless it is already enrolled with this token. An
    /// enrolment waits for as long as the server does not answer. The token `-` is read from standard input.
    ///
    /// `machine_id` is called with the data folder, and only if an enrolment is needed.
    pub(crate) async fn enrol(
        token: &str,
        config: &Config,
        machine_id: impl AsyncFnOnce(&Path) -> Result<String, Error>,
    ) -> Result<Self, Error> {
        let usage = |reason: &str| Error::Usage(anyhow!("server: {reason}"));
        let text = if token == "-" { read_stdin_token().await? } else { token };
        let token: JoinToken = text.parse().context("server").map_err(Error::Usage)?;
        let data = config
            .data
            .clone()
            .ok_or_else(|| usage("the orders need a folder: name one with --data"))?;
        let name = config
            .name
            .clone()
            .ok_or_else(|| usage("this host needs a name: set one with --name"))?;

        let failed = |error: io::Error| Error::Failed(anyhow!("cannot use the folder {}: {error}", data.display()));
        // The path must be absolute, because commands have another working directory and find their task's folder by
        // its path.
        let data = fs::create_dir_all(&data)
            .and_then(|()| fs::canonicalize(&data))
            .map_err(failed)?;
        let lock = lock_data_folder(&data)?;

        let file = data.join("server");
        let pending_file = data.join("server.new");
        let has_token = |saved: &SavedEnrolment| saved.updated_token(&token).is_some();
        let damaged = |error| {
            let file = file.display();
            Error::Failed(anyhow!(
                "cannot read {file}: {error}. Remove it, and enrol {name} again with a token of `hearsay host add {name}`"
            ))
        };

        let granted = SavedEnrolment::read(&file).map_err(damaged)?.filter(has_token);
        let is_enrolled = granted.is_some();
        let saved = match granted {
            Some(saved) => saved,
            None => match SavedEnrolment::read_pending(&pending_file)?.filter(has_token) {
                Some(saved) => saved,
                // The server remembers the keys of removed hosts, so each token needs a new one.
                None => SavedEnrolment { token: token.to_string(), key: random_hex()? },
            },
        };
        let identity = Self {
            data: data.clone(),
            token,
            key: saved.key.clone(),
            _lock: lock,
        };

        if !is_enrolled {
            check_keyring(&data.join("keyring"))?;
            // The key is saved first, because the request may have to be repeated with the same key. The former
            // enrolment stays in `server` until the new one is granted.
            write(&pending_file, &serde_json::to_vec(&saved).map_err(Error::failed)?).map_err(failed)?;

            // The stored orders are opened only to learn the highest order number that this host has accepted.
            let (orders, _) = Orders::open(Machine, &data).map_err(failed)?;
            let machine = resolve_machine_id(&data, machine_id(&data).await?)?;
            let last_order = orders.last();
            let EnrolReply { gossip_key } = identity.request_enrolment(name, machine, last_order).await?;

            let keyring = data.join("keyring");
            let former_keys = stored::read_edited(&keyring).map_err(failed)?;
            if former_keys.is_some_and(|former| former != gossip_key) {
                warn!(
                    "the former gossip keys are now in {}",
                    gossip_node::keep_replaced(&keyring).map_err(failed)?.display()
                );
            }
            write(&keyring, gossip_key.as_bytes()).map_err(failed)?;
            atomic::rename(&pending_file, &file).map_err(failed)?;
        }

        if config.keyring.is_none() {
            require_keyring(&data)?;
        }
        let hardware = fs::read_to_string(HARDWARE_UUID_FILE).ok();
        check_hardware(&data, hardware.as_deref(), is_enrolled)?;

        if let Err(error) = identity.save_address(&saved) {
            warn!(%error, "cannot write the file `address` in {}: tasks cannot transfer files", data.display());
        }
        Ok(identity)
    }

    /// Saves the server's current address in the file `address`, where the processes of tasks look for it. Removes the
    /// file if the address is still that of the enrolment.
    fn save_address(&self, saved: &SavedEnrolment) -> io::Result<()> {
        let file = self.data.join("address");
        let enrolled = saved.token.parse::<JoinToken>();
        let is_same_address = enrolled.is_ok_and(|enrolled| enrolled.server == self.token.server);

        if !is_same_address {
            write(&file, self.token.server.as_bytes())
        } else if stored::is_missing(&file) {
            Ok(())
        } else {
            fs::remove_file(file)
        }
    }

    /// Sends the enrolment request, and repeats it until the server grants or refuses it. `last_order` is the highest
    /// order number that this host ever accepted.
    async fn request_enrolment(&self, name: String, machine: String, last_order: u64) -> Result<EnrolReply, Error> {
        let request = EnrolRequest {
            secret: self.token.secret_text(),
            name,
            machine,
            key: self.key.clone(),
            last_order,
        };

        loop {
            let reply = match session::connect(&self.token).await {
                Ok(mut client) => session::with_handshake_timeout(client.enrol(request.clone())).await,
                Err(status) => Err(status),
            };
            let status = match reply {
                Ok(reply) => {
                    info!(server = self.token.server, "enrolled");
                    return Ok(reply.into_inner());
                }
                Err(status) => status,
            };

            // Any status but these is a refusal.
            let is_transient = matches!(
                status.code(),
                Code::Unavailable
                    | Code::Unknown
                    | Code::Internal
                    | Code::Cancelled
                    | Code::DeadlineExceeded
                    | Code::ResourceExhausted
            );
            if !is_transient {
                return Err(Error::Failed(anyhow!(
                    "{} refuses this host: {}",
                    self.token.server,
                    status.message()
                )));
            }

            warn!(server = self.token.server, "cannot enrol yet: {}", status.message());
            tokio::time::sleep(ENROL_RETRY_DELAY).await;
        }
    }

    pub(super) fn data(&self) -> &Path {
        &self.data
    }

    pub(super) fn token(&self) -> &JoinToken {
        &self.token
    }

    pub(super) fn key(&self) -> &str {
        &self.key
    }
}

/// Returns the token and the key with which the agent of this data folder reaches its server.
pub(super) fn credentials(data: &Path) -> Result<(JoinToken, String)> {
    let unreadable = |error: io::Error| anyhow!("cannot read the enrolment in {}: {error}", data.display());
    let saved = SavedEnrolment::read(&data.join("server")).map_err(unreadable)?;
    let SavedEnrolment { token, key } =
        saved.with_context(|| format!("{} belongs to no host of a server", data.display()))?;

    let token: JoinToken = token.parse()?;
    let address = stored::read(&data.join("address")).map_err(unreadable)?;
    Ok((JoinToken { server: address.unwrap_or(token.server), ..token }, key))
}

/// Configures the agent to join the gossip network of the server at which it is enrolled. The address to join and the
/// keyring are set only if `config` has none.
///
/// `token` is the join token from the setting `server`, which has the server's current address.
pub fn join_network(token: &str, config: &mut Config) {
    let Some(data) = &config.data else { return };
    let Ok(Some(saved)) = SavedEnrolment::read(&data.join("server")) else {
        return;
    };

    if config.join.is_empty() {
        let piped = STDIN_TOKEN.get().filter(|_| token == "-");
        let given = piped.map_or(token, String::as_str).parse().ok();
        let token = given
            .and_then(|given| saved.updated_token(&given))
            .or_else(|| saved.token.parse().ok());
        config.join.extend(token.and_then(|token| token.gossip_address()));
    }

    if config.keyring.is_none() {
        // The keyring file is empty if the gossip network has no keys.
        let has_keys =
            |file: &PathBuf| !stored::is_missing(file) && !fs::metadata(file).is_ok_and(|file| file.len() == 0);
        config.keyring = Some(data.join("keyring")).filter(has_keys);
    }
}

/// Fails if the keys that the enrolment has saved are gone, because the agent would gossip without encryption.
fn require_keyring(data: &Path) -> Result<(), Error> {
    let file = data.join("keyring");
    if !stored::is_missing(&file) {
        return Ok(());
    }
    Err(Error::Failed(anyhow!(
        "{} is missing: copy it from the server or another host, or enrol this host again with `hearsay host add NAME`",
        file.display()
    )))
}

/// Fails if the data folder was enrolled on another machine, and otherwise remembers this one. `uuid` is this
/// machine's.
fn check_hardware(data: &Path, uuid: Option<&str>, was_enrolled: bool) -> Result<(), Error> {
    let Some(uuid) = uuid else { return Ok(()) };
    let file = data.join("hardware");

    match fs::read_to_string(&file).ok().filter(|_| was_enrolled) {
        Some(saved) if saved == uuid => Ok(()),
        Some(_) => Err(Error::Failed(anyhow!(
            "this host was enrolled on another machine, so this one may be a clone: enrol it with a token of `hearsay \
             host add`. If it has replaced that machine, delete {}",
            file.display()
        ))),
        None => {
            // A full disk must not keep the agent from starting. The next start tries again.
            let _ = write(&file, uuid.as_bytes());
            Ok(())
        }
    }
}

/// Fails if the gossip keyring that an enrolment would replace is unreadable.
fn check_keyring(file: &Path) -> Result<(), Error> {
    let content = stored::read_edited(file).map_err(|error| unreadable_error(file, &error))?;
    if content.is_some() {
        keyring_file::read(file).map_err(|error| anyhow!("{error}. {UNREADABLE_REMEDY}"))?;
    }
    Ok(())
}

fn unreadable_error(file: &Path, error: &io::Error) -> Error {
    Error::Failed(anyhow!("cannot read {}: {error}. {UNREADABLE_REMEDY}", file.display()))
}

/// Locks the data folder, and writes this process's id into the lock file. If another agent has the lock, the error
/// names its process.
fn lock_data_folder(data: &Path) -> Result<File, Error> {
    let path = data.join("lock");
    let mut file = File::options()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .open(&path)
        .map_err(Error::failed)?;

    if file.try_lock().is_err() {
        let mut pid = String::new();
        let _ = file.read_to_string(&mut pid);
        return Err(Error::Failed(anyhow!(
            "the folder {} belongs to another agent, pid {}: stop it, or name another folder with --data",
            data.display(),
            pid.trim()
        )));
    }

    file.set_len(0)
        .and_then(|()| writeln!(file, "{}", std::process::id()))
        .map_err(Error::failed)?;
    Ok(file)
}

/// Returns the id of the machine: the content of the file `machine`, or else `machine_id`. A system image may have an
/// empty /etc/machine-id, in which case a random id is generated and saved.
fn resolve_machine_id(data: &Path, machine_id: String) -> Result<String, Error> {
    let id_file = data.join("machine");
    let saved = stored::read_unless_blank(&id_file).map_err(|error| unreadable_error(&id_file, &error))?;
    let text = saved.unwrap_or(machine_id);
    if !text.trim().is_empty() {
        return Ok(text.trim().to_owned());
    }

    let machine = random_hex()?;
    write(&id_file, machine.as_bytes()).map_err(Error::failed)?;
    Ok(machine)
}

/// Returns 256 random bits as hexadecimal digits.
fn random_hex() -> Result<String, Error> {
    let mut bytes = [0; 32];
    SysRng.try_fill_bytes(&mut bytes).map_err(Error::failed)?;
    Ok(hex::encode(bytes))
}

/// Reads the join token from standard input. The read runs on another thread, so that a signal can still stop the
/// agent.
async fn read_stdin_token() -> Result<&'static str, Error> {
    let read = || {
        let mut line = String::new();
        io::stdin()
            .lock()
            .take(TOKEN_LINE_BYTES_MAX)
            .read_line(&mut line)
            .map(|_| line)
    };
    let line = tokio::task::spawn_blocking(read)
        .await
        .map_err(Error::failed)?
        .map_err(Error::failed)?;
    Ok(STDIN_TOKEN.get_or_init(|| line))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_of_the_data_folder_serves_another_machine_only_after_an_enrolment() {
        let data = tempfile::tempdir().unwrap();
        let check = |uuid, was_enrolled| check_hardware(data.path(), uuid, was_enrolled).is_ok();

        assert!(check(Some("original"), true) && check(Some("original"), true) && check(None, true));
        assert!(!check(Some("clone"), true));
        assert!(check(Some("clone"), false) && check(Some("clone"), true));
    }
}

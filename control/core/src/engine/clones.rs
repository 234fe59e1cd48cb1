//! Keeps a host's jobs from a *clone*: a copy of its machine, which has the same key but another IP address.
//!
//! A second address alone proves nothing, because a machine may have been reset and got a new one while its old session
//! has not timed out. So the second machine is only a *rival* at first. It is a clone once it has gone on asking for
//! longer than a dead session lasts.

use std::net::SocketAddr;
use std::time::Duration;

use super::{Effect, Engine, Problem, Refusal, refuse};
use crate::model::event;
use crate::model::host::ClonedKey;
use crate::model::time::Now;

/// The time within which the server notices that a session is dead, with a margin.
const DEAD_SESSION_TIMEOUT: Duration = Duration::from_secs(15);

/// The time for which a rival stays out after the session has ended, so that the host can reboot.
const REBOOT_GRACE: Duration = Duration::from_mins(10);

/// The addresses from which a host's key has been used since the server started.
#[derive(Debug, Default)]
pub(super) struct KeyUses {
    /// The address that the host had before its present one.
    former_address: Option<String>,
    rival: Option<Rival>,
}

/// A machine that has asked for a session while another one had it.
#[derive(Debug)]
struct Rival {
    address: String,
    /// The steady time of its first request.
    since: Duration,
}

fn ip_of(gossip_address: &str) -> Option<String> {
    Some(gossip_address.parse::<SocketAddr>().ok()?.ip().to_string())
}

impl Engine {
    /// Refuses a session to a machine that is, or may be, a clone of the host. `gossip_address` is that machine's.
    pub(super) fn check_clone(&mut self, now: Now, name: &str, gossip_address: &str) -> Result<(), Refusal> {
        let host = self.find_host(name)?;
        let (Some(asking), Some(present)) = (ip_of(gossip_address), ip_of(&host.row.gossip_address)) else {
            return Ok(());
        };

        if let Some(clone) = &host.row.clone {
            if asking == clone.kept {
                return Ok(());
            }
            return Err(refuse(Problem::Conflict, clone.describe(name)));
        }
        if asking == present {
            return Ok(());
        }

        let uses = &mut host.key_uses;
        let rival_since = uses
            .rival
            .as_ref()
            .filter(|rival| rival.address == asking)
            .map(|rival| rival.since);
        // The original may return after its clone has taken its place.
        let is_former = uses.former_address.as_ref() == Some(&asking);
        match (&host.session, rival_since) {
            (Some(_), Some(since)) if now.steady >= since + DEAD_SESSION_TIMEOUT => {
                let (kept, refused) = if is_former {
                    (asking, present)
                } else {
                    (present, asking)
                };
                return Err(self.flag_clone(now, name, ClonedKey { kept, refused }, is_former));
            }
            (Some(_), None) => uses.rival = Some(Rival { address: asking, since: now.steady }),
            (Some(_), Some(_)) => {}
            (None, Some(_)) if !is_former && now.steady < host.disconnected_at + REBOOT_GRACE => {}
            (None, _) => {
                *uses = KeyUses { former_address: Some(present), rival: None };
                return Ok(());
            }
        }

        let detail = format!(
            "{name} has just had a session from {}, so this machine may be a clone. If it is the real one, wait \
             10 minutes, or enrol it again with `hearsay host add {name}`",
            host.row.gossip_address
        );
        Err(refuse(Problem::Conflict, detail))
    }

    /// Records that a host has a clone, and returns the refusal for the machine that asks.
    fn flag_clone(&mut self, now: Now, name: &str, clone: ClonedKey, has_session: bool) -> Refusal {
        let detail = clone.describe(name);
        if let Some(host) = self.hosts.get_mut(name) {
            host.row.clone = Some(clone);
        }
        self.save_host(name);
        self.record_event(now, "server", event::HOST_CLONED, None, Some(name), detail.clone());

        if has_session {
            self.on_closed(now, name);
            self.effects
                .push_back(Effect::Close { host: name.to_owned(), reason: detail.clone() });
        }
        refuse(Problem::Conflict, detail)
    }
}

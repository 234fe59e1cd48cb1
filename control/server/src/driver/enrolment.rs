//! The driver's handling of enrolment.

use hearsay_control::engine::{Answer, Enrolment, Problem, Refusal, Request};
use hearsay_control::session::grpc::proto;

use super::{Driver, Reply, WaitingCaller};
use crate::clock::wall_time;
use crate::secret;
use crate::store::{self, Token, TokenPurpose};

impl Driver {
    /// Checks the machine's key and join token, and then asks the engine to add the host.
    pub(super) fn enrol(&mut self, request: proto::EnrolRequest, reply: Reply<Answer>) -> store::Result<()> {
        // `secret` is that of the join token, `key` is the host's own secret, and `machine` is its machine id.
        let proto::EnrolRequest { secret, name, machine, key, last_order } = request;
        let token_hash = secret::hash(&secret);
        let key_hash = secret::hash(&key);
        if key.len() < secret::LENGTH_MIN {
            let detail = format!("the key of {name} is too short: reinstall its agent");
            let _ = reply.send(Err(Refusal::new(Problem::Invalid, detail)));
            return Ok(());
        }

        if self.store.host_of_key(&key_hash)?.is_some_and(|host| host == name) {
            // The host is already enrolled with this key. It repeats its request because the first answer was lost.
            let _ = reply.send(Ok(Answer::Done));
            return Ok(());
        }

        let token = self
            .store
            .token(&token_hash)?
            .filter(|token| token.expires_at > wall_time());
        let Some(Token {
            purpose: TokenPurpose::Join { cluster, host, uses_left: 1.. },
            ..
        }) = token
        else {
            let detail = "the join token is unknown, used up, too old, or from before a restore: make a new one with `hearsay host add`";
            let _ = reply.send(Err(Refusal::new(Problem::Missing, detail.to_owned())));
            return Ok(());
        };

        if let Some(host) = host.as_ref().filter(|&host| *host != name) {
            let detail =
                format!("the join token is for {host}, and not for {name}: name the host so, or make another token");
            let _ = reply.send(Err(Refusal::new(Problem::Invalid, detail)));
            return Ok(());
        }

        // `last_order` is the highest order number that the agent has accepted, and `used_order` the highest that the
        // database has for this name.
        let used_order = self.store.highest_order(&name)?;
        // A token that names a host replaces any existing host of that name.
        let replaces = host.is_some();
        let enrolment = Enrolment {
            host: name,
            cluster,
            machine,
            key_hash,
            last_order,
            used_order,
            replaces,
        };
        self.ask_engine(Request::Enrol(enrolment), WaitingCaller::Enrol(token_hash, reply));
        Ok(())
    }
}

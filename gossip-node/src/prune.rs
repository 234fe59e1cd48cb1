//! Implements Serf's `force-leave -prune`: all members forget a member that is dead or has left, without waiting for
//! the end of `tombstone_lifetime`.

use std::net::SocketAddr;

use bytes::Bytes;
use gossip_core::raw::Request;
use gossip_core::wire::Reader;

use crate::Driver;

#[cfg(feature = "serf")]
impl crate::Agent {
    /// Asks all live members to forget `member`. Returns the names of those that may still list it. If there are any,
    /// this agent keeps listing it too, so that the command can be repeated.
    pub(crate) async fn prune(&self, member: SocketAddr) -> Result<Vec<String>, crate::Error> {
        const CONCURRENT_CALLS_MAX: usize = 64;

        let mut buffer = [0; 32];
        let mut writer = gossip_core::wire::Writer::new(&mut buffer);
        writer.address(&member).expect("an address is shorter");
        let request = Bytes::copy_from_slice(writer.written());

        let is_other = |member: &crate::Member| member.state == crate::State::Alive && member.address != self.address();
        let mut live = self.members().await?.into_iter().filter(is_other);
        let mut calls = tokio::task::JoinSet::new();
        let mut failed = Vec::new();
        loop {
            for member in live.by_ref().take(CONCURRENT_CALLS_MAX - calls.len()) {
                let agent = self.clone();
                let request = request.clone();
                calls.spawn(async move {
                    let response = agent
                        .call_service(member.address, crate::calls::Service::Forget, request)
                        .await;
                    let has_forgotten = response.is_ok_and(|response| response == FORGOTTEN);
                    (!has_forgotten).then_some(member.name)
                });
            }

            let Some(result) = calls.join_next().await else { break };
            failed.extend(result.map_err(|_| crate::Error::Ended)?);
        }

        if failed.is_empty() && self.with(move |driver| driver.serve_forget(&request)).await? != FORGOTTEN {
            return Err(gossip_core::CommandError::NotDead.into());
        }

        Ok(failed)
    }
}

/// The response of an agent that no longer lists the member.
const FORGOTTEN: &[u8] = &[1];

impl Driver {
    /// Serves a call to forget a member. The request is the member's address. The response is `FORGOTTEN`, or empty if
    /// the member is alive or the request is malformed.
    pub(crate) fn serve_forget(&mut self, request: &[u8]) -> Bytes {
        let is_gone = |member: SocketAddr| {
            self.node.member(&member).is_none() || self.request(Request::Forget { member }).is_ok()
        };
        if Reader::new(request).address().is_some_and(is_gone) {
            Bytes::from_static(FORGOTTEN)
        } else {
            Bytes::new()
        }
    }
}

#[cfg(all(test, feature = "serf"))]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::{Agent, MemoryNetwork};

    #[tokio::test(start_paused = true)]
    async fn a_prune_that_missed_a_member_can_be_repeated() {
        let network = MemoryNetwork::seeded(1);
        let address = |number| SocketAddr::from(([10, 0, 0, number], 7400));
        let start = async |number| {
            Agent::builder()
                .transport(network.bind(address(number)).unwrap())
                .join(address(1))
                .start()
                .await
                .unwrap()
                .0
        };
        let n1 = start(1).await;
        let n2 = start(2).await;
        let n3 = start(3).await;
        tokio::time::sleep(Duration::from_secs(3)).await;
        n3.leave().await.unwrap();

        network.partition([address(2)]);
        assert_eq!(n1.prune(address(3)).await.unwrap().len(), 1);

        network.heal();
        tokio::time::sleep(Duration::from_secs(30)).await;
        assert_eq!([&n1, &n2].map(|agent| agent.members_now().len()), [3, 3]);

        assert_eq!(n1.prune(address(3)).await.unwrap(), [""; 0]);
        assert_eq!([&n1, &n2].map(|agent| agent.members_now().len()), [2, 2]);
    }
}

//! Serf's `force-leave -prune`: all members forget one that is gone, without waiting for `tombstone_lifetime`.

use std::net::SocketAddr;

use bytes::Bytes;
use gossip_core::Request;
use gossip_core::wire::Reader;

use crate::Driver;

#[cfg(feature = "serf")]
impl crate::Agent {
    /// Tells all live members, this one included. Returns the names of those that may still list the member.
    pub(crate) async fn prune(&self, member: SocketAddr) -> Result<Vec<String>, crate::Error> {
        const CALLS_MAX: usize = 64;
        let mut buffer = [0; 32];
        let mut writer = gossip_core::wire::Writer::new(&mut buffer);
        writer.address(&member).expect("an address is shorter");
        let request = Bytes::copy_from_slice(writer.written());
        let mut live = self.members().await?.into_iter().filter(|member| member.state == crate::State::Alive);
        let (mut calls, mut failed) = (tokio::task::JoinSet::new(), Vec::new());
        loop {
            for member in live.by_ref().take(CALLS_MAX - calls.len()) {
                let (agent, request) = (self.clone(), request.clone());
                calls.spawn(async move {
                    let response = agent.call(member.address, crate::calls::Service::Forget, request).await;
                    (!response.is_ok_and(|response| response == FORGOTTEN)).then_some(member.name)
                });
            }
            let Some(result) = calls.join_next().await else { return Ok(failed) };
            failed.extend(result.map_err(|_| crate::Error::Ended)?);
        }
    }
}

const FORGOTTEN: &[u8] = &[1];

impl Driver {
    /// The request is the member's address. The response is empty if it is alive.
    pub(crate) fn serve_forget(&mut self, request: &[u8]) -> Bytes {
        let is_gone = |member: SocketAddr| {
            self.node.member(&member).is_none() || self.request(Request::Forget { member }).is_ok()
        };
        if Reader::new(request).address().is_some_and(is_gone) { Bytes::from_static(FORGOTTEN) } else { Bytes::new() }
    }
}

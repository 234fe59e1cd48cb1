//! Resolves seeds of the form `dnssrv+NAME` through DNS SRV records. It needs the feature `dns-srv`.

use std::io;

use gossip_core::SEEDS_MAX;
use hickory_resolver::TokioResolver;
use hickory_resolver::proto::rr::RData;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::resolve::{LOOKUP_TIMEOUT, ResolvedAddress, resolve_host};

/// Returns the addresses in the SRV records of `name`. Each lookup creates its own resolver, so it follows changes of
/// `/etc/resolv.conf` and caches nothing.
pub(super) async fn resolve(name: &str) -> io::Result<Vec<ResolvedAddress>> {
    let builder = TokioResolver::builder_tokio().map_err(io::Error::other)?;
    resolve_with(&builder.build().map_err(io::Error::other)?, name).await
}

/// Returns the addresses of all targets of the SRV records, whatever their weight. Fails if no target has an address.
async fn resolve_with(resolver: &TokioResolver, name: &str) -> io::Result<Vec<ResolvedAddress>> {
    let no_record = || io::Error::other("there is no SRV record");
    let lookup = timeout(LOOKUP_TIMEOUT, resolver.srv_lookup(name)).await?;
    let lookup = lookup.map_err(|error| {
        if error.is_no_records_found() {
            no_record()
        } else {
            io::Error::other(error)
        }
    })?;

    let targets = lookup.answers().iter().filter_map(|record| match &record.data {
        RData::SRV(srv) if !srv.target.is_root() => Some((srv.priority, srv.target.to_ascii(), srv.port)),
        _ => None,
    });
    let mut targets: Vec<_> = targets.collect();
    targets.sort_unstable();

    let look_up = |(_, host, port): (u16, String, u16)| async move {
        // `/etc/hosts` does not match a name with the final dot.
        let found = resolve_host(host.trim_end_matches('.'), Some(port)).await;
        found.map_err(|error| io::Error::other(format!("its target {host}: {error}")))
    };
    let results = targets
        .into_iter()
        .take(SEEDS_MAX)
        .map(look_up)
        .collect::<JoinSet<_>>()
        .join_all()
        .await;

    let found: Vec<ResolvedAddress> = results.iter().flatten().flatten().copied().collect();
    if found.is_empty() {
        Err(results.into_iter().find_map(Result::err).unwrap_or_else(no_record))
    } else {
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use hickory_resolver::config::{NameServerConfig, ResolverConfig};
    use hickory_resolver::net::runtime::TokioRuntimeProvider;
    use tokio::net::UdpSocket;

    use super::*;

    /// Acts as a name server. It responds with the SRV record `0 0 7946 localhost.` for names that begin with `_`, and
    /// without a record for other names.
    async fn serve_dns(socket: UdpSocket) {
        let mut query = [0; 512];
        while let Ok((_, from)) = socket.recv_from(&mut query).await {
            // The question follows a header of 12 bytes. It ends with the zero after the name, a type and a class.
            let end = 12 + query[12..].iter().position(|&byte| byte == 0).unwrap() + 5;
            let records = u8::from(query[13] == b'_');
            let record = b"\xc0\x0c\0\x21\0\x01\0\0\0\0\0\x11\0\0\0\0\x1f\x0a\x09localhost\0".repeat(records.into());
            let response = [
                &query[..2],
                &[0x85, 0x80, 0, 1, 0, records, 0, 0, 0, 0],
                &query[12..end],
                &record,
            ];
            socket.send_to(&response.concat(), from).await.unwrap();
        }
    }

    #[tokio::test]
    async fn a_record_gives_host_and_port() {
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let address = socket.local_addr().unwrap();
        tokio::spawn(serve_dns(socket));

        let mut server = NameServerConfig::udp(address.ip());
        server.connections[0].port = address.port();
        let config = ResolverConfig::from_name_servers(vec![server]);
        let resolver = TokioResolver::builder_with_config(config, TokioRuntimeProvider::default())
            .build()
            .unwrap();

        let found = resolve_with(&resolver, "_gossip._udp.ring.test").await.unwrap();
        assert!(
            found.contains(&ResolvedAddress {
                ip: address.ip(),
                port: Some(7946),
                is_own_name: false
            }),
            "{found:?}"
        );
        assert_eq!(
            resolve_with(&resolver, "ring.test").await.unwrap_err().to_string(),
            "there is no SRV record"
        );
    }
}

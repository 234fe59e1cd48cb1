//! Tests how the provider's gateway chooses among the replicas of a role.
//!
//! The gateway finds them by gossip and calls them over TLS. The replicas here are stubs that respond with a fixed
//! status and the name of their site.

use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::to_bytes;
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use clap::{Args as _, FromArgMatches as _};
use gossip_node::Agent;
use hearsay_service::certificate::Certificate;
use hearsay_service::identity::Identity;
use hearsay_service::listener;
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::time::timeout;

use super::{Gateway, RoleCall};
use crate::http::HttpClient;
use crate::provider::{ProviderOptions, Role, cluster};
use crate::trust::TrustStore;

/// The timeout for gossip to announce a new replica to the gateway.
const GOSSIP_TIMEOUT: Duration = Duration::from_secs(30);

/// A gateway at the site `default`, with the gossip agents of itself and its replicas.
struct Cluster {
    folder: tempfile::TempDir,
    certificate: Certificate,
    gateway: Gateway,
    agents: Vec<Agent>,
}

impl Cluster {
    async fn start() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let keyring = folder.path().join("keyring");
        // A line of a keyring has the id of a key, and its 32 bytes in hexadecimal.
        fs::write(&keyring, format!("1 {}\n", "5a".repeat(32))).unwrap();
        fs::set_permissions(&keyring, fs::Permissions::from_mode(0o600)).unwrap();

        let address = SocketAddr::from(([127, 0, 0, 1], 0));
        let (peers, known) = watch::channel(Vec::new());
        // The gateway is the first member, so it has no seeds.
        let (agent, events) = cluster::join(address, &[], &keyring, "default", &[Role::Gateway])
            .await
            .unwrap();
        tokio::spawn(cluster::track_peers(agent.clone(), events, peers));

        let flags = ProviderOptions::augment_args(clap::Command::new("provider")).get_matches_from(["provider"]);
        let context = Arc::new(ProviderOptions::from_arg_matches(&flags).unwrap().build_context().await);
        let certificate = Identity::generate(Some("localhost")).unwrap().certificate;
        let http = HttpClient::new(Some(TrustStore::pinned(&certificate.der).into_connector().unwrap())).unwrap();
        let gateway = Gateway {
            context,
            roles: [Role::Gateway].into(),
            local_routes: Router::new(),
            peers: known,
            http,
            round_robin: Arc::default(),
        };

        Self { folder, certificate, gateway, agents: vec![agent] }
    }

    /// Announces a replica by gossip, and returns its TCP listener once the gateway knows the replica.
    async fn announce(&mut self, site: &str, role: Role) -> TcpListener {
        let seeds = [self.agents[0].address().to_string()];
        let keyring = self.folder.path().join("keyring");

        // Gossip needs the UDP port with the same number as the TCP port. Another test may hold it, so try several.
        for _ in 0..10 {
            let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = socket.local_addr().unwrap();
            let Ok((agent, _)) = cluster::join(address, &seeds, &keyring, site, &[role]).await else {
                continue;
            };

            self.agents.push(agent);
            let known = self
                .gateway
                .peers
                .wait_for(|peers| peers.iter().any(|peer| peer.address == address));
            drop(timeout(GOSSIP_TIMEOUT, known).await.unwrap().unwrap());
            return socket;
        }
        panic!("no free port")
    }

    /// Starts a replica that answers every request with `status` and the name of its site.
    async fn add_replica(&mut self, site: &'static str, role: Role, status: StatusCode) {
        let socket = self.announce(site, role).await;
        let routes = Router::new().fallback(async move || (status, site));
        tokio::spawn(listener::serve(
            socket,
            Some(watch::channel(self.certificate.clone()).1),
            routes,
        ));
    }

    /// Sends a request through the gateway. Returns the status, and the body or the gateway's own error.
    async fn call(&self, role: Role, method: Method) -> (u16, String) {
        self.call_path(role, method, "/api/x").await
    }

    async fn call_path(&self, role: Role, method: Method, path: &str) -> (u16, String) {
        let call = RoleCall {
            role,
            protocol: super::ApiProtocol::Http,
            method,
            path: path.to_owned(),
            headers: HeaderMap::new(),
            body: "".into(),
        };

        match self.gateway.send(&call).await {
            Ok(response) => {
                let (parts, body) = response.into_parts();
                let bytes = to_bytes(body, 100).await.unwrap();
                (parts.status.as_u16(), String::from_utf8(bytes.into()).unwrap())
            }
            Err(problem) => (problem.status, problem.detail),
        }
    }
}

#[tokio::test]
async fn the_own_site_comes_first_and_a_missing_role_is_named() {
    let mut cluster = Cluster::start().await;
    cluster.add_replica("far", Role::Registry, StatusCode::OK).await;
    // This replica at the gateway's own site refuses connections, because its listener is dropped.
    drop(cluster.announce("default", Role::Registry).await);
    assert_eq!(
        cluster.call(Role::Registry, Method::POST).await,
        (200, "far".to_owned())
    );

    cluster.add_replica("default", Role::Registry, StatusCode::OK).await;
    for _ in 0..3 {
        assert_eq!(
            cluster.call(Role::Registry, Method::GET).await,
            (200, "default".to_owned())
        );
    }

    let missing = "the telemetry role is not available: no replica is alive".to_owned();
    assert_eq!(cluster.call(Role::Telemetry, Method::GET).await, (503, missing));
}

#[tokio::test]
async fn only_a_commander_of_another_site_is_asked_after_a_refusal() {
    let mut cluster = Cluster::start().await;
    for role in [Role::Commander, Role::Registry] {
        cluster
            .add_replica("default", role, StatusCode::SERVICE_UNAVAILABLE)
            .await;
        cluster.add_replica("far", role, StatusCode::OK).await;
    }

    assert_eq!(
        cluster.call(Role::Commander, Method::PUT).await,
        (200, "far".to_owned())
    );
    assert_eq!(
        cluster.call(Role::Registry, Method::PUT).await,
        (503, "default".to_owned())
    );
}

#[tokio::test]
async fn a_request_without_a_response_is_repeated_only_if_that_is_harmless() {
    let mut cluster = Cluster::start().await;
    cluster.add_replica("far", Role::Registry, StatusCode::OK).await;
    let socket = cluster.announce("default", Role::Registry).await;
    let tls = cluster.certificate.acceptor();

    // The preferred replica reads the first byte of each request, and closes the connection without a response.
    tokio::spawn(async move {
        while let Ok((stream, _)) = socket.accept().await {
            tls.accept(stream).await.unwrap().read_u8().await.unwrap();
        }
    });

    assert_eq!(cluster.call(Role::Registry, Method::PUT).await, (200, "far".to_owned()));
    let (status, detail) = cluster.call(Role::Registry, Method::POST).await;
    assert!(
        status == 502 && detail.contains("may have been carried out"),
        "{status}: {detail}"
    );
}

#[tokio::test]
async fn a_path_cannot_lead_to_the_internal_routes_of_a_replica() {
    let mut cluster = Cluster::start().await;
    let socket = cluster.announce("default", Role::Commander).await;
    let echo = Router::new().fallback(async |uri: Uri| uri.to_string());
    let tls = watch::channel(cluster.certificate.clone()).1;
    tokio::spawn(listener::serve(socket, Some(tls), echo));

    let get = async |path| cluster.call_path(Role::Commander, Method::GET, path).await;
    for path in ["/api/log/../../internal/health", "/api/log/%2e%2E/.%2e/internal/health"] {
        assert_eq!(get(path).await.0, 404, "{path}");
    }
    assert_eq!(
        get(r"/api/log/..\..\internal?a=/../").await,
        (200, "/api/log/..%5C..%5Cinternal?a=/../".to_owned())
    );
}

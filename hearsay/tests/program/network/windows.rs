//! Tests that certificates and keys are accepted as a Windows editor saves them, with a byte order mark and CRLF, in
//! each place that reads one. "Such" in the names of the tests refers to this format.

use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use tokio_rustls::rustls::crypto::ring;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::{ServerConfig, ServerConnection};

use super::Site;
use crate::support::{Process, hearsay};

const FREE_PORTS: [&str; 4] = ["--http", "127.0.0.1:0", "--listen", "127.0.0.1:0"];

/// Adds a byte order mark, and changes the line endings to CRLF.
fn as_windows(text: &str) -> String {
    format!("\u{feff}{}", text.replace('\n', "\r\n"))
}

/// Encodes a certificate or key as PEM, in the Windows format.
fn pem(label: &str, der: &[u8]) -> String {
    as_windows(&format!(
        "-----BEGIN {label}-----\n{}\n-----END {label}-----\n",
        STANDARD.encode(der)
    ))
}

/// A certificate for 127.0.0.1 from an intermediate authority. The site's folder has the root certificate in `ca.pem`,
/// the chain in `chain.pem` and the key in `key.pem`.
struct Issued {
    site: Site,
    chain: Vec<CertificateDer<'static>>,
    key: KeyPair,
}

impl Issued {
    fn new() -> Self {
        let authority_params = |name: &str| {
            let mut params = CertificateParams::default();
            params.distinguished_name.push(DnType::CommonName, name);
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            params
        };

        let [root_key, intermediate_key, key] = [(); 3].map(|()| KeyPair::generate().unwrap());
        let root = authority_params("root").self_signed(&root_key).unwrap();
        let intermediate = authority_params("middle")
            .signed_by(&intermediate_key, &Issuer::new(authority_params("root"), root_key))
            .unwrap();
        let leaf = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
        let leaf = leaf
            .signed_by(&key, &Issuer::new(authority_params("middle"), intermediate_key))
            .unwrap();

        let site = Site::new(0);
        let chain = vec![leaf.der().clone(), intermediate.der().clone()];
        site.place.write("ca.pem", &pem("CERTIFICATE", root.der()));
        site.place.write(
            "chain.pem",
            &chain.iter().map(|der| pem("CERTIFICATE", der)).collect::<String>(),
        );
        site.place.write("key.pem", &pem("PRIVATE KEY", key.serialized_der()));
        Self { site, chain, key }
    }

    /// Acts as an outside service such as Redis, and asserts that the control server completes a TLS handshake with it.
    ///
    /// The server is started with `flag`, `url` and `extra_flags`. `HOST` in the URL is replaced by the service's
    /// address, and the path of `ca.pem` is appended.
    fn assert_trusted(&self, flag: &str, url: &str, extra_flags: &[&str]) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = url.replace("HOST", &listener.local_addr().unwrap().to_string()) + &self.site.file("ca.pem");

        let key = PrivateKeyDer::try_from(self.key.serialized_der().to_vec()).unwrap();
        #[allow(deprecated, reason = "the program has no other library of this kind")]
        let config = ServerConfig::builder_with_provider(Arc::new(ring::default_provider()));
        let config = config.with_safe_default_protocol_versions().unwrap();
        let config = config
            .with_no_client_auth()
            .with_single_cert(self.chain.clone(), key)
            .unwrap();

        let is_postgres = url.starts_with("postgres");
        let (handshake_sender, handshake) = mpsc::channel();
        std::thread::spawn(move || {
            let (mut socket, _) = listener.accept().unwrap();
            if is_postgres {
                // A PostgreSQL client first asks for TLS with a message of 8 bytes, and the server agrees with `S`.
                socket
                    .read_exact(&mut [0; 8])
                    .and_then(|()| socket.write_all(b"S"))
                    .unwrap();
            }
            handshake_sender.send(
                ServerConnection::new(Arc::new(config))
                    .unwrap()
                    .complete_io(&mut socket),
            )
        });

        let mut server = hearsay(&["server", "--data", &self.site.file("server"), flag, &url]);
        let log = std::fs::File::create(self.site.file("log")).unwrap();
        let _server = Process(server.args(FREE_PORTS).args(extra_flags).stderr(log).spawn().unwrap());

        let handshake = handshake.recv_timeout(Duration::from_secs(60));
        assert!(
            matches!(handshake, Ok(Ok(_))),
            "{handshake:?}: {}",
            self.site.read("log")
        );
    }
}

#[test]
fn the_api_presents_such_a_chain_and_a_login_trusts_such_an_authority() {
    let site = Issued::new().site;
    let files = [
        "--certificate",
        &site.file("chain.pem"),
        "--certificate-key",
        &site.file("key.pem"),
    ];
    let _server = site.serve(&[FREE_PORTS, files].concat());
    let log = site.read("log");
    let url = log.split("api=").nth(1).unwrap().split(' ').next().unwrap();

    site.print("ca", &["login", url, "--ca", &site.file("ca.pem")]);
    site.print("ca", &["host", "ls"]);
    site.expect("pinned", &["login", url], 0, "nothing confirms this certificate");
    site.place.write("system.pem", &site.read("ca.pem"));
    site.print("system", &["login", url]);
}

#[test]
fn a_server_opens_such_an_identity() {
    let site = Site::new(0);
    drop(site.serve(&FREE_PORTS));

    let identity = as_windows(&site.read("server/identity.pem"));
    site.place.write("server/identity.pem", &identity);

    let _server = site.serve(&FREE_PORTS);
    assert_eq!(site.read("server/identity.pem"), identity);
}

#[test]
#[cfg(feature = "redis")]
fn redis_is_trusted_by_such_an_authority() {
    Issued::new().assert_trusted("--redis", "rediss://HOST?ca=", &["--redis-account", "admin"]);
}

#[test]
#[cfg(feature = "kafka")]
fn kafka_is_trusted_by_such_an_authority() {
    Issued::new().assert_trusted("--kafka", "kafkas://HOST?ca=", &["--kafka-account", "admin"]);
}

#[test]
#[cfg(feature = "postgres")]
fn postgresql_is_trusted_by_such_an_authority() {
    Issued::new().assert_trusted(
        "--database",
        "postgres://user@HOST/name?sslmode=verify-full&sslrootcert=",
        &[],
    );
}

#[test]
#[cfg(feature = "advice")]
fn a_server_starts_with_such_an_authority_for_its_model() {
    let site = Issued::new().site;
    let url = format!("https://127.0.0.1:1/v1?ca={}", site.file("ca.pem"));
    let _server = site.serve(&[FREE_PORTS, ["--llm", &url, "--llm-model", "a"]].concat());
    assert!(site.read("log").contains("api="));
}

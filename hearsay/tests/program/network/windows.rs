//! Tests that certificates and keys are accepted as a Windows editor saves them, with a byte order mark and CRLF, in
//! each place that reads one. "Such" in the names of the tests refers to this format.
//!
//! `system.pem` holds the system's authorities.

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

use super::ServerSite;
use crate::support::{Process, hearsay};

const FREE_PORT_FLAGS: [&str; 4] = ["--http", "127.0.0.1:0", "--listen", "127.0.0.1:0"];

/// Adds a byte order mark, and changes the line endings to CRLF.
fn windows_text(text: &str) -> String {
    format!("\u{feff}{}", text.replace('\n', "\r\n"))
}

/// Encodes a certificate or key as PEM, in the Windows format.
fn windows_pem(label: &str, der: &[u8]) -> String {
    windows_text(&format!(
        "-----BEGIN {label}-----\n{}\n-----END {label}-----\n",
        STANDARD.encode(der)
    ))
}

/// A certificate for 127.0.0.1 from an intermediate authority. The site's folder has the root certificate in `ca.pem`,
/// the chain in `chain.pem` and the key in `key.pem`.
struct IssuedCertificate {
    site: ServerSite,
    chain: Vec<CertificateDer<'static>>,
    key: KeyPair,
}

impl IssuedCertificate {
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

        let site = ServerSite::new(0);
        let chain = vec![leaf.der().clone(), intermediate.der().clone()];
        site.sandbox.write("ca.pem", &windows_pem("CERTIFICATE", root.der()));
        site.sandbox.write(
            "chain.pem",
            &chain
                .iter()
                .map(|der| windows_pem("CERTIFICATE", der))
                .collect::<String>(),
        );
        site.sandbox
            .write("key.pem", &windows_pem("PRIVATE KEY", key.serialized_der()));
        Self { site, chain, key }
    }

    /// Acts as an outside service such as Redis, and asserts that the control server completes a TLS handshake with it.
    ///
    /// The server is started with `flag`, `url` and `extra_flags`. `HOST` in the URL is replaced by the service's
    /// address, and the path of `ca.pem` is appended.
    fn assert_trusted(&self, flag: &str, url: &str, extra_flags: &[&str]) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = url.replace("HOST", &listener.local_addr().unwrap().to_string()) + &self.site.path("ca.pem");

        let key = PrivateKeyDer::try_from(self.key.serialized_der().to_vec()).unwrap();
        #[allow(deprecated, reason = "rustls deprecates ring, the program's only crypto provider")]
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

        let mut server = hearsay(&["server", "--data", &self.site.path("server"), flag, &url]);
        let log = std::fs::File::create(self.site.path("log")).unwrap();
        let _server = Process(
            server
                .args(FREE_PORT_FLAGS)
                .args(extra_flags)
                .stderr(log)
                .spawn()
                .unwrap(),
        );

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
    let site = IssuedCertificate::new().site;
    let files = [
        "--certificate",
        &site.path("chain.pem"),
        "--certificate-key",
        &site.path("key.pem"),
    ];
    let _server = site.start_server(&[FREE_PORT_FLAGS, files].concat());
    let log = site.read("log");
    let url = log.split("api=").nth(1).unwrap().split(' ').next().unwrap();

    site.run_ok("ca", &["login", url, "--ca", &site.path("ca.pem")]);
    site.run_ok("ca", &["host", "ls"]);
    site.log_in_pinned("pinned", url, "nothing confirms this certificate");
    site.sandbox.write("system.pem", &site.read("ca.pem"));
    site.run_ok("system", &["login", url]);
}

#[test]
fn a_server_opens_such_an_identity() {
    let site = ServerSite::new(0);
    drop(site.start_server(&FREE_PORT_FLAGS));

    let identity = windows_text(&site.read("server/identity.pem"));
    site.sandbox.write("server/identity.pem", &identity);

    let _server = site.start_server(&FREE_PORT_FLAGS);
    assert_eq!(site.read("server/identity.pem"), identity);
}

#[test]
#[cfg(feature = "redis")]
fn redis_is_trusted_by_such_an_authority() {
    IssuedCertificate::new().assert_trusted("--redis", "rediss://HOST?ca=", &["--redis-account", "admin"]);
}

#[test]
#[cfg(feature = "kafka")]
fn kafka_is_trusted_by_such_an_authority() {
    IssuedCertificate::new().assert_trusted("--kafka", "kafkas://HOST?ca=", &["--kafka-account", "admin"]);
}

#[test]
#[cfg(feature = "postgres")]
fn postgresql_is_trusted_by_such_an_authority() {
    IssuedCertificate::new().assert_trusted(
        "--database",
        "postgres://user@HOST/name?sslmode=verify-full&sslrootcert=",
        &[],
    );
}

#[test]
#[cfg(feature = "advice")]
fn a_server_starts_with_such_an_authority_for_its_model() {
    let site = IssuedCertificate::new().site;
    let url = format!("https://127.0.0.1:1/v1?ca={}", site.path("ca.pem"));
    let _server = site.start_server(&[FREE_PORT_FLAGS, ["--llm", &url, "--llm-model", "a"]].concat());
    assert!(site.read("log").contains("api="));
}

//! Tests that the smart home accepts certificates, keys and secrets that were saved on Windows, with a byte order mark
//! and CRLF line ends, wherever it reads one. "Such" in the names of the tests refers to this format.

use std::fs;
use std::io::{self, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use hearsay_service::identity::Identity;
use tempfile::TempDir;
use tokio_rustls::rustls::ServerConnection;

use crate::support::module::{Module, module_command};
use crate::support::mqtt::MqttClient;
use crate::support::process::{Process, program, run};

fn windows_format(text: &str) -> String {
    format!("\u{feff}{}", text.replace('\n', "\r\n"))
}

/// A self-signed certificate for 127.0.0.1, in the files `certificate.pem` and `key.pem`.
struct IssuedCertificate {
    folder: TempDir,
    identity: Identity,
}

/// A fake TLS server that accepts one connection.
struct FakeTlsServer {
    address: String,
    /// The result of its TLS handshake.
    handshake: mpsc::Receiver<io::Result<()>>,
}

impl IssuedCertificate {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let identity = Identity::generate(Some("127.0.0.1")).unwrap();
        let (key, certificate) = identity
            .pem
            .split_at(identity.pem.find("-----BEGIN CERTIFICATE").unwrap());
        fs::write(folder.path().join("certificate.pem"), windows_format(certificate)).unwrap();
        fs::write(folder.path().join("key.pem"), windows_format(key)).unwrap();
        Self { folder, identity }
    }

    fn file(&self, name: &str) -> String {
        self.folder.path().join(name).to_str().unwrap().to_owned()
    }

    /// Starts a fake server that stops after its TLS handshake. `before_tls` plays the part of its protocol that comes
    /// before TLS.
    fn serve(&self, before_tls: impl FnOnce(&mut TcpStream) -> io::Result<()> + Send + 'static) -> FakeTlsServer {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let (report, handshake) = mpsc::channel();
        let mut tls = ServerConnection::new(Arc::clone(self.identity.certificate.acceptor().config())).unwrap();

        std::thread::spawn(move || {
            let (mut socket, _) = listener.accept().unwrap();
            report.send(before_tls(&mut socket).and_then(|()| tls.complete_io(&mut socket).map(drop)))
        });
        FakeTlsServer { address, handshake }
    }
}

impl FakeTlsServer {
    #[track_caller]
    fn assert_trusted_by(&self, client: &Process) {
        let handshake = self.handshake.recv_timeout(Duration::from_secs(60));
        assert!(matches!(handshake, Ok(Ok(()))), "{handshake:?}: {}", client.stderr());
    }
}

#[test]
fn a_module_presents_such_a_certificate_and_its_client_trusts_it() {
    let issued = IssuedCertificate::new();
    let certificate = issued.file("certificate.pem");
    let module = Module::with_flags(&[
        "--certificate",
        &certificate,
        "--certificate-key",
        &issued.file("key.pem"),
    ]);
    run(&mut module.client_command(&["devices"])).assert_failure(1, "certificate");
    run(&mut module.client_command(&["devices", "--trust", &certificate])).assert_success();
}

#[test]
fn a_module_opens_such_secrets() {
    let mut module = Module::start();
    module.stop();

    let certificate = fs::read(module.file("certificate.pem")).unwrap();
    let saved_again = |name| windows_format(&fs::read_to_string(module.file(name)).unwrap());
    fs::write(module.file("identity.pem"), saved_again("identity.pem")).unwrap();
    let login = module.login();
    // The password is also saved as UTF-16.
    let password: Vec<u8> = saved_again("mqtt-password")
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    fs::write(module.file("mqtt-password"), password).unwrap();

    module.start_again();
    assert_eq!(fs::read(module.file("certificate.pem")).unwrap(), certificate);
    assert!(MqttClient::connect(module.address("mqtt"), login).is_ok());
}

#[test]
fn a_broker_is_trusted_by_such_a_certificate() {
    let issued = IssuedCertificate::new();
    let broker = issued.serve(|_| Ok(()));
    let flags = ["--broker".to_owned(), format!("mqtts://{}", broker.address)];
    let mut module = module_command(issued.file("data").as_ref(), &flags);
    broker.assert_trusted_by(&Process::start(
        module.env("SSL_CERT_FILE", issued.file("certificate.pem")),
    ));
}

/// A provider connects to Valkey and InfluxDB only once it has a database, but it reads their CA certificates before
/// that. So those two need no fake server here.
#[test]
fn the_engines_of_a_provider_are_trusted_by_such_a_certificate() {
    let issued = IssuedCertificate::new();
    let ca = issued.file("certificate.pem");

    let nats = issued.serve(|socket| socket.write_all(b"INFO {\"tls_required\":true}\r\n"));
    // The provider exits when its database fails, so the fake database responds last.
    let (release, released) = mpsc::channel();
    let postgres = issued.serve(move |socket| {
        // PostgreSQL's SSLRequest has 8 bytes, and `S` accepts it.
        socket.read_exact(&mut [0; 8])?;
        released.recv().map_err(io::Error::other)?;
        socket.write_all(b"S")
    });

    let mut provider = program();
    provider.args(["provider", "--data", &issued.file("data")]).args([
        format!("--nats=tls://{}?ca={ca}", nats.address),
        format!(
            "--database=postgres://user@{}/name?sslmode=verify-full&sslrootcert={ca}",
            postgres.address
        ),
        format!("--cache=rediss://127.0.0.1:1?ca={ca}"),
        format!("--series=default=https://127.0.0.1:1/name?ca={ca}"),
    ]);

    let provider = Process::start(&mut provider);
    nats.assert_trusted_by(&provider);
    release.send(()).unwrap();
    postgres.assert_trusted_by(&provider);
}

//! Tests which server certificates a login accepts. A login is the file that `hearsay login` saves for later commands.
//! It trusts either certificate authorities or one *pinned* certificate with its renewals.
//!
//! The first argument of `print` and `expect` names the login file, so one test can keep several logins.

use std::fs;
use std::io::{BufRead as _, BufReader, Read as _};
use std::net::TcpListener;
use std::process::Stdio;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, date_time_ymd};
use test_support::until;

use super::Site;
use crate::support::{Process, Signal, hearsay};

/// A harmless command that shows whether a login can reach the server.
const LS: &[&str] = &["host", "ls"];

/// The year of expiry of a certificate that is still valid.
const VALID: i32 = 3000;

/// The year of expiry of a certificate that has expired.
const EXPIRED: i32 = 2020;

fn pem(label: &str, der: &[u8]) -> String {
    format!(
        "-----BEGIN {label}-----\n{}\n-----END {label}-----\n",
        STANDARD.encode(der)
    )
}

fn key() -> KeyPair {
    KeyPair::generate().unwrap()
}

/// A certificate authority. All authorities in these tests have the same name, so only their keys tell them apart.
struct Authority {
    pem: String,
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    fn params() -> CertificateParams {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, "authority");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params
    }

    fn new() -> Self {
        let params = Self::params();
        let key = key();
        Self {
            pem: pem("CERTIFICATE", params.self_signed(&key).unwrap().der()),
            issuer: Issuer::new(params, key),
        }
    }

    /// Returns a certificate in PEM for `key` and the host `name`, which expires on 1 January of `expiry_year`.
    fn issue(&self, key: &KeyPair, name: &str, expiry_year: i32) -> String {
        let mut params = CertificateParams::new([name.to_owned()]).unwrap();
        params.not_after = date_time_ymd(expiry_year, 1, 1);
        pem("CERTIFICATE", params.signed_by(key, &self.issuer).unwrap().der())
    }
}

/// A server that was started with `--certificate`.
struct Server {
    site: Site,
    process: Process,
    /// The URL of the API with the host name `localhost`.
    url: String,
    /// The URL of the API with the address 127.0.0.1.
    by_address: String,
}

impl Server {
    fn start(network: u8, chain: &str, key: &KeyPair) -> Self {
        let site = Site::new(network);
        let (chain, key) = Self::write(&site, chain, key);
        let any_port = "127.0.0.1:0";
        let process = site.serve(&[
            "--http",
            any_port,
            "--listen",
            any_port,
            "--certificate",
            &chain,
            "--certificate-key",
            &key,
        ]);

        let log = site.read("log");
        let logged_url = log.split("api=").nth(1).unwrap().split(' ').next().unwrap();
        Self {
            site,
            process,
            url: logged_url.replace("127.0.0.1", "localhost"),
            by_address: logged_url.to_owned(),
        }
    }

    /// Writes the certificate chain and the key to the server's files, and returns their paths.
    fn write(site: &Site, chain: &str, key: &KeyPair) -> (String, String) {
        (
            site.place.write("chain.pem", chain),
            site.place.write("key.pem", &pem("PRIVATE KEY", key.serialized_der())),
        )
    }

    /// Replaces the certificate and the key, sends SIGHUP, and waits until `line` appears once more in the log.
    fn reload(&self, chain: &str, key: &KeyPair, line: &str) {
        let before = self.site.read("log").matches(line).count();
        Self::write(&self.site, chain, key);
        self.process.signal(Signal::HUP);
        self.site.wait_for_log(line, before + 1);
    }

    /// Replaces the certificate and the key, and waits until the server has accepted them.
    fn renew(&self, chain: &str, key: &KeyPair) {
        self.reload(chain, key, "reloaded the certificate");
    }

    /// Returns the certificate fingerprint that the server logged last.
    fn fingerprint(&self) -> String {
        let log = self.site.read("log");
        let rest = log.rsplit("fingerprint=\"").next().unwrap();
        rest.split('"').next().unwrap().to_owned()
    }
}

#[test]
fn a_pinned_login_survives_renewals_and_accepts_no_stranger() {
    let authority = Authority::new();
    let stranger = Authority::new();
    let first_key = key();
    let server = Server::start(
        186,
        &authority.issue(&first_key, "hearsay.example.org", VALID),
        &first_key,
    );
    let site = &server.site;
    site.expect(
        "login",
        &["login", &server.by_address],
        0,
        "the password is sent although nothing confirms",
    );

    let token = site.print("login", &["token", "add"]);
    let keys: Vec<_> = token.lines().filter_map(|line| line.split(' ').next()).collect();
    assert_eq!(
        keys,
        ["server", "certificate", "account", "token"],
        "the form of release 5318529"
    );
    site.place
        .write("cron", &format!("\u{feff}{}", token.replace('\n', "\r\n")));

    // Renews the certificate with a new key. The server presents the certificates in `extra_chain` after its own.
    let renew_with_new_key = |signer: &Authority, name: &str, extra_chain: &str| {
        let key = key();
        server.renew(&(signer.issue(&key, name, VALID) + extra_chain), &key);
    };

    // The login accepts a renewal with the same key. It also accepts a new key from the same authority, if the server
    // presents that authority or the system trusts it.
    server.renew(
        &authority.issue(&first_key, "hearsay.example.org", VALID + 1),
        &first_key,
    );
    site.print("cron", LS);

    renew_with_new_key(&authority, "hearsay.example.org", &authority.pem);
    site.print("cron", LS);

    renew_with_new_key(&authority, "hearsay.example.org", "");
    site.expect("cron", LS, 1, &format!("a new certificate, {}", server.fingerprint()));
    site.place.write("system.pem", &authority.pem);
    site.print("cron", LS);

    // The login refuses a certificate that the same authority issued for another name. It also refuses a certificate
    // from another authority, even if the chain includes the true authority and a signature on its key.
    renew_with_new_key(&authority, "other.example.org", &authority.pem);
    site.expect("cron", LS, 1, "a new certificate");
    let cross_signed = Authority::params()
        .signed_by(authority.issuer.key(), &stranger.issuer)
        .unwrap();
    let issuers = [
        pem("CERTIFICATE", cross_signed.der()),
        stranger.pem.clone(),
        authority.pem.clone(),
    ];
    renew_with_new_key(&stranger, "hearsay.example.org", &issuers.concat());
    site.expect("cron", LS, 1, "a new certificate");

    site.expect(
        "login",
        &["login", &server.by_address],
        1,
        "log in again with --fingerprint",
    );
    site.print(
        "login",
        &["login", &server.by_address, "--fingerprint", &server.fingerprint()],
    );
    site.print("login", LS);
}

#[test]
fn authorities_are_trusted_for_the_name_of_the_server() {
    let authority = Authority::new();
    let stranger = Authority::new();
    let first_key = key();
    let server = Server::start(187, &authority.issue(&first_key, "localhost", VALID), &first_key);
    let site = &server.site;
    let url = server.url.as_str();
    let ca = site.place.write("ca.pem", &authority.pem);
    let stranger_ca = site.place.write("other.pem", &stranger.pem);

    site.expect(
        "ca",
        &["login", url, "--ca", &stranger_ca],
        1,
        "is not from an authority in ",
    );
    site.expect(
        "ca",
        &["login", &server.by_address, "--ca", &ca],
        1,
        "is not for 127.0.0.1, but for localhost",
    );
    site.expect(
        "ca",
        &["login", url, "--ca", &site.file("key.pem")],
        2,
        "there is no certificate in it",
    );

    site.print("ca", &["login", url, "--ca", &ca]);
    fs::remove_file(ca).unwrap();
    site.place.write("cron", &site.print("ca", &["token", "add"]));

    site.place.write("system.pem", &authority.pem);
    site.print("system", &["login", url]);
    site.expect(
        "address",
        &["login", &server.by_address],
        0,
        "warning: its certificate is not for 127.0.0.1",
    );

    let second_key = key();
    server.renew(&authority.issue(&second_key, "localhost", VALID), &second_key);
    for login in ["ca", "cron", "system", "address"] {
        site.print(login, LS);
    }

    server.renew(&stranger.issue(&second_key, "localhost", VALID), &second_key);
    for arguments in [LS, &["login", url]] {
        site.expect("system", arguments, 1, "is not from a trusted authority");
    }
    site.place.write("system.pem", &stranger.pem);
    site.expect("cron", LS, 1, "is not from a trusted authority");
}

#[test]
fn a_fingerprint_is_compared_before_the_password_is_sent() {
    let server_key = key();
    let server = Server::start(
        188,
        &Authority::new().issue(&server_key, "localhost", VALID),
        &server_key,
    );
    let site = &server.site;
    let url = server.url.as_str();

    site.expect(
        "login",
        &["login", url, "--fingerprint", &"0".repeat(64)],
        1,
        "The password was not sent",
    );
    site.expect(
        "login",
        &["login", url, "--fingerprint", "AB:CD"],
        2,
        "64 hexadecimal digits",
    );
    let plain_url = url.replace("https", "http");
    site.expect(
        "login",
        &["login", &plain_url, "--fingerprint", &server.fingerprint()],
        2,
        "write https://",
    );
    site.expect(
        "login",
        LS,
        1,
        &format!("HEARSAY_LOGIN names {}, which does not exist", site.file("login")),
    );

    site.print(
        "login",
        &[
            "login",
            url,
            "--fingerprint",
            &server.fingerprint().replace(':', "").to_lowercase(),
        ],
    );
    assert_eq!(site.print("login", &["token", "ls"]).matches(" login ").count(), 1);
    site.print("own", &["login", &server.by_address, "--ca", &site.file("chain.pem")]);
}

#[test]
fn an_expired_certificate_is_refused() {
    let authority = Authority::new();
    let server_key = key();
    let expired = authority.issue(&server_key, "localhost", EXPIRED);
    let server = Server::start(189, &expired, &server_key);
    let site = &server.site;
    let url = server.url.as_str();
    site.wait_for_log("chain.pem expired at 2020-01-01", 1);

    let der: String = expired.lines().filter(|line| !line.starts_with('-')).collect();
    let address = url.trim_start_matches("https://");
    site.place.write(
        "old",
        &format!("server = '{address}'\ncertificate = '{der}'\naccount = 'a'\ntoken = 't'\n"),
    );

    site.expect("old", LS, 1, "its certificate expired at 2020-01-01");
    site.expect("login", &["login", url], 1, "its certificate expired at 2020-01-01");
    site.expect(
        "login",
        &["login", url, "--fingerprint", &server.fingerprint()],
        1,
        "expired at",
    );

    // After the renewal the connection succeeds, and the API rejects the login's made-up token.
    server.renew(&authority.issue(&server_key, "localhost", VALID), &server_key);
    site.expect("old", LS, 1, "has ended: hearsay login");
}

#[test]
fn a_bad_file_leaves_the_old_certificate_in_use() {
    let authority = Authority::new();
    let first_key = key();
    let second_key = key();
    let good = authority.issue(&first_key, "localhost", VALID);
    let mut server = Server::start(190, &good, &first_key);
    let site = &server.site;
    let fingerprint = server.fingerprint();
    let chain = site.file("chain.pem");
    let key = site.file("key.pem");
    let check = [
        "server",
        "--data",
        "-",
        "--check-certificate",
        "--certificate",
        &chain,
        "--certificate-key",
        &key,
    ];
    assert!(site.print("login", &check).contains(&fingerprint));

    for (chain, reason) in [
        (String::new(), "there is no certificate"),
        (good.clone(), "KeyMismatch"),
        (authority.issue(&second_key, "localhost", EXPIRED), "expired at"),
    ] {
        server.reload(&chain, &second_key, "the old certificate stays in use");
        site.wait_for_log(reason, 1);
        site.expect("login", &check, 1, reason);
        site.print("login", &["login", &server.url, "--fingerprint", &fingerprint]);
    }
    server.process.terminate();
}

#[test]
fn the_stored_logins_of_version_2_are_used() {
    // Runs a command with a sample login, and accepts its connection in place of the server that the login names.
    let accept_connection = |name: &str| {
        let file = format!("{}/tests/samples/{name}", env!("CARGO_MANIFEST_DIR"));
        let login: toml::Table = fs::read_to_string(&file).unwrap().parse().unwrap();
        let server_url = login["server"].as_str().unwrap();
        let address = server_url.split('/').nth(2).unwrap();
        let listener = TcpListener::bind(address).unwrap();
        let process = Process(
            hearsay(LS)
                .env("HEARSAY_LOGIN", file)
                .stderr(Stdio::null())
                .spawn()
                .unwrap(),
        );

        listener.set_nonblocking(true).unwrap();
        let mut accepted = None;
        until("a connection", || {
            accepted = listener.accept().ok();
            accepted.is_some()
        });
        (process, accepted.unwrap().0, login)
    };

    let (_process, stream, login) = accept_connection("login-2-path.toml");
    let head: Vec<_> = BufReader::new(stream)
        .lines()
        .map(Result::unwrap)
        .take_while(|line| !line.is_empty())
        .collect();
    assert!(head[0].starts_with("GET /hearsay/api/hosts"), "{head:?}");
    assert!(
        head.contains(&format!("authorization: Bearer {}", login["token"].as_str().unwrap())),
        "{head:?}"
    );

    for name in ["login-2-system.toml", "login-2-authorities.toml"] {
        let (_process, mut stream, _) = accept_connection(name);
        let mut record = [0; 2];
        stream.read_exact(&mut record).unwrap();
        // A TLS record begins with its type, 0x16 for a handshake, and the major version 3.
        assert_eq!(record, [0x16, 3], "a TLS handshake");
    }
}

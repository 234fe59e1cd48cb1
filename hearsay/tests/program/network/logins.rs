//! Tests which server certificates a login accepts. The file `system.pem` stands in for the system's authorities.

use std::fs;
use std::io::{BufRead as _, BufReader, Read as _};
use std::net::TcpListener;
use std::process::Stdio;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hearsay_testing::until;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, date_time_ymd};

use super::ServerSite;
use crate::support::{Process, Signal, hearsay};

/// A harmless command that shows whether a login can reach the server.
const LIST_HOSTS: &[&str] = &["host", "ls"];

/// The year of expiry of a certificate that is still valid.
const FUTURE_YEAR: i32 = 3000;

/// The year of expiry of a certificate that has expired.
const PAST_YEAR: i32 = 2020;

fn encode_pem(label: &str, der: &[u8]) -> String {
    format!(
        "-----BEGIN {label}-----\n{}\n-----END {label}-----\n",
        STANDARD.encode(der)
    )
}

fn generate_key() -> KeyPair {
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
        let key = generate_key();
        Self {
            pem: encode_pem("CERTIFICATE", params.self_signed(&key).unwrap().der()),
            issuer: Issuer::new(params, key),
        }
    }

    /// Returns a certificate in PEM for `key` and the host `name`, which expires on 1 January of `expiry_year`.
    fn issue(&self, key: &KeyPair, name: &str, expiry_year: i32) -> String {
        let mut params = CertificateParams::new([name.to_owned()]).unwrap();
        params.not_after = date_time_ymd(expiry_year, 1, 1);
        encode_pem("CERTIFICATE", params.signed_by(key, &self.issuer).unwrap().der())
    }
}

/// A server that was started with `--certificate`.
struct CertifiedServer {
    site: ServerSite,
    process: Process,
    /// The URL of the API with the host name `localhost`.
    url: String,
    /// The URL of the API with the address 127.0.0.1.
    ip_url: String,
}

impl CertifiedServer {
    /// Starts a server with this chain in PEM. `network` is the N of the test's own loopback addresses, 127.0.N.x.
    fn start(network: u8, chain: &str, key: &KeyPair) -> Self {
        let site = ServerSite::new(network);
        let (chain, key) = Self::write_pem_files(&site, chain, key);
        let any_port = "127.0.0.1:0";
        let process = site.start_server(&[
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
            ip_url: logged_url.to_owned(),
        }
    }

    /// Writes the certificate chain and the key to the server's files, and returns their paths.
    fn write_pem_files(site: &ServerSite, chain: &str, key: &KeyPair) -> (String, String) {
        (
            site.sandbox.write("chain.pem", chain),
            site.sandbox
                .write("key.pem", &encode_pem("PRIVATE KEY", key.serialized_der())),
        )
    }

    /// Replaces the certificate and the key, sends SIGHUP, and waits until `line` appears once more in the log.
    fn reload(&self, chain: &str, key: &KeyPair, line: &str) {
        let before = self.site.read("log").matches(line).count();
        Self::write_pem_files(&self.site, chain, key);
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
    let first_key = generate_key();
    let server = CertifiedServer::start(
        186,
        &authority.issue(&first_key, "hearsay.example.org", FUTURE_YEAR),
        &first_key,
    );
    let site = &server.site;
    site.log_in_pinned("login", &server.ip_url, "the password was not sent");

    let token = site.run_ok("login", &["token", "add"]);
    // The output is a login file with the same keys as in release 0.1.1, whose commit is 5318529.
    let keys: Vec<_> = token.lines().filter_map(|line| line.split(' ').next()).collect();
    assert_eq!(
        keys,
        ["server", "certificate", "account", "token"],
        "the form of release 5318529"
    );
    site.sandbox
        .write("cron", &format!("\u{feff}{}", token.replace('\n', "\r\n")));

    // Renews the certificate with a new key. The server presents the certificates in `extra_chain` after its own.
    let renew_with_new_key = |signer: &Authority, name: &str, extra_chain: &str| {
        let key = generate_key();
        server.renew(&(signer.issue(&key, name, FUTURE_YEAR) + extra_chain), &key);
    };

    // The login accepts a renewal with the same key. It also accepts a new key from the same authority, if the server
    // presents that authority or the system trusts it.
    server.renew(
        &authority.issue(&first_key, "hearsay.example.org", FUTURE_YEAR + 1),
        &first_key,
    );
    site.run_ok("cron", LIST_HOSTS);

    renew_with_new_key(&authority, "hearsay.example.org", &authority.pem);
    site.run_ok("cron", LIST_HOSTS);

    renew_with_new_key(&authority, "hearsay.example.org", "");
    site.assert_exit(
        "cron",
        LIST_HOSTS,
        1,
        &format!("a new certificate, {}", server.fingerprint()),
    );
    site.sandbox.write("system.pem", &authority.pem);
    site.run_ok("cron", LIST_HOSTS);

    // The login refuses a certificate that the same authority issued for another name. It also refuses a certificate
    // from another authority, even if the chain includes the true authority and a signature on its key.
    renew_with_new_key(&authority, "other.example.org", &authority.pem);
    site.assert_exit("cron", LIST_HOSTS, 1, "a new certificate");
    let cross_signed = Authority::params()
        .signed_by(authority.issuer.key(), &stranger.issuer)
        .unwrap();
    let issuers = [
        encode_pem("CERTIFICATE", cross_signed.der()),
        stranger.pem.clone(),
        authority.pem.clone(),
    ];
    renew_with_new_key(&stranger, "hearsay.example.org", &issuers.concat());
    site.assert_exit("cron", LIST_HOSTS, 1, "a new certificate");

    site.assert_exit(
        "login",
        &["login", &server.ip_url],
        1,
        "log in again with --fingerprint",
    );
    site.run_ok(
        "login",
        &["login", &server.ip_url, "--fingerprint", &server.fingerprint()],
    );
    site.run_ok("login", LIST_HOSTS);
}

#[test]
fn authorities_are_trusted_for_the_name_of_the_server() {
    let authority = Authority::new();
    let stranger = Authority::new();
    let first_key = generate_key();
    let server = CertifiedServer::start(187, &authority.issue(&first_key, "localhost", FUTURE_YEAR), &first_key);
    let site = &server.site;
    let url = server.url.as_str();
    let ca = site.sandbox.write("ca.pem", &authority.pem);
    let stranger_ca = site.sandbox.write("other.pem", &stranger.pem);

    site.assert_exit(
        "ca",
        &["login", url, "--ca", &stranger_ca],
        1,
        "is not from an authority in ",
    );
    site.assert_exit(
        "ca",
        &["login", &server.ip_url, "--ca", &ca],
        1,
        "is not for 127.0.0.1, but for localhost",
    );
    site.assert_exit(
        "ca",
        &["login", url, "--ca", &site.path("key.pem")],
        2,
        "there is no certificate in it",
    );
    let section = "-----BEGIN CERTIFICATE-----\nAQ==\n-----END CERTIFICATE-----\n";
    let damaged = site.sandbox.write("damaged.pem", &(authority.pem.clone() + section));
    site.assert_exit(
        "ca",
        &["login", url, "--ca", &damaged],
        2,
        "certificate number 2 is damaged",
    );

    site.run_ok("ca", &["login", url, "--ca", &ca]);
    fs::remove_file(ca).unwrap();
    site.sandbox.write("cron", &site.run_ok("ca", &["token", "add"]));

    site.sandbox.write("system.pem", &authority.pem);
    site.run_ok("system", &["login", url]);
    site.log_in_pinned("address", &server.ip_url, "its certificate is not for 127.0.0.1");

    let second_key = generate_key();
    server.renew(&authority.issue(&second_key, "localhost", FUTURE_YEAR), &second_key);
    for login in ["ca", "cron", "system", "address"] {
        site.run_ok(login, LIST_HOSTS);
    }

    server.renew(&stranger.issue(&second_key, "localhost", FUTURE_YEAR), &second_key);
    for arguments in [LIST_HOSTS, &["login", url]] {
        site.assert_exit("system", arguments, 1, "is not from a trusted authority");
    }
    site.sandbox.write("system.pem", &stranger.pem);
    site.assert_exit("cron", LIST_HOSTS, 1, "is not from a trusted authority");
}

#[test]
fn a_fingerprint_is_compared_before_the_password_is_sent() {
    let server_key = generate_key();
    let server = CertifiedServer::start(
        188,
        &Authority::new().issue(&server_key, "localhost", FUTURE_YEAR),
        &server_key,
    );
    let site = &server.site;
    let url = server.url.as_str();

    site.assert_exit(
        "login",
        &["login", url, "--fingerprint", &"0".repeat(64)],
        1,
        "The password was not sent",
    );
    site.assert_exit(
        "login",
        &["login", url, "--fingerprint", "AB:CD"],
        2,
        "64 hexadecimal digits",
    );
    let plain_url = url.replace("https", "http");
    site.assert_exit(
        "login",
        &["login", &plain_url, "--fingerprint", &server.fingerprint()],
        2,
        "write https://",
    );
    site.assert_exit(
        "login",
        LIST_HOSTS,
        1,
        &format!("HEARSAY_LOGIN names {}, which does not exist", site.path("login")),
    );

    site.run_ok(
        "login",
        &[
            "login",
            url,
            "--fingerprint",
            &server.fingerprint().replace(':', "").to_lowercase(),
        ],
    );
    assert_eq!(site.run_ok("login", &["token", "ls"]).matches(" login ").count(), 1);
    site.run_ok("own", &["login", &server.ip_url, "--ca", &site.path("chain.pem")]);
}

#[test]
fn an_expired_certificate_is_refused() {
    let authority = Authority::new();
    let server_key = generate_key();
    let expired = authority.issue(&server_key, "localhost", PAST_YEAR);
    let server = CertifiedServer::start(189, &expired, &server_key);
    let site = &server.site;
    let url = server.url.as_str();
    site.wait_for_log("chain.pem expired at 2020-01-01", 1);

    let der: String = expired.lines().filter(|line| !line.starts_with('-')).collect();
    let address = url.trim_start_matches("https://");
    site.sandbox.write(
        "old",
        &format!("server = '{address}'\ncertificate = '{der}'\naccount = 'a'\ntoken = 't'\n"),
    );

    site.assert_exit("old", LIST_HOSTS, 1, "its certificate expired at 2020-01-01");
    site.assert_exit("login", &["login", url], 1, "its certificate expired at 2020-01-01");
    site.assert_exit(
        "login",
        &["login", url, "--fingerprint", &server.fingerprint()],
        1,
        "expired at",
    );

    // After the renewal the connection succeeds, and the API rejects the login's made-up token.
    server.renew(&authority.issue(&server_key, "localhost", FUTURE_YEAR), &server_key);
    site.assert_exit("old", LIST_HOSTS, 1, "has ended: hearsay login");
}

#[test]
fn a_bad_file_leaves_the_old_certificate_in_use() {
    let authority = Authority::new();
    let first_key = generate_key();
    let second_key = generate_key();
    let good = authority.issue(&first_key, "localhost", FUTURE_YEAR);
    let mut server = CertifiedServer::start(190, &good, &first_key);
    let site = &server.site;
    let fingerprint = server.fingerprint();
    let chain = site.path("chain.pem");
    let key = site.path("key.pem");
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
    assert!(site.run_ok("login", &check).contains(&fingerprint));

    for (chain, reason) in [
        (String::new(), "there is no certificate"),
        (good.clone(), "KeyMismatch"),
        (authority.issue(&second_key, "localhost", PAST_YEAR), "expired at"),
    ] {
        server.reload(&chain, &second_key, "the old certificate stays in use");
        site.wait_for_log(reason, 1);
        site.assert_exit("login", &check, 1, reason);
        site.run_ok("login", &["login", &server.url, "--fingerprint", &fingerprint]);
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
            hearsay(LIST_HOSTS)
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

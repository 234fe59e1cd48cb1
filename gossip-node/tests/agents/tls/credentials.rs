//! Tests whom an agent admits over TLS, and how it reads and replaces its certificate and authorities.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use std::time::{Duration, SystemTime};

use gossip_node::{Agent, Builder, Config, MemoryNetwork, State};
use hearsay_testing::{until_async, until_seen_async};
use rcgen::{CertificateParams, ExtendedKeyUsagePurpose, date_time_ymd};

use super::{TlsMember, start_tls_cluster, use_lan_timing};
use crate::certificates::{Authority, expire_at};
use crate::{config, next_non_member_line};

async fn start_error(config: Config) -> String {
    Builder::from(config).start().await.unwrap_err().to_string()
}

/// Waits until the reason why an agent has not joined contains `part`.
async fn wait_for_cause(agent: &Agent, part: &str) {
    let cause = async || agent.check_joined().await.unwrap_err().to_string();
    until_seen_async(part, cause, |cause| cause.contains(part)).await;
}

fn rename(params: &mut CertificateParams, name: &str) {
    params.subject_alt_names = CertificateParams::new([name.to_owned()]).unwrap().subject_alt_names;
}

#[tokio::test]
async fn a_certificate_that_members_would_refuse_is_refused_at_the_start() {
    let authority = Authority::new("ca");
    let files = authority.new_member();
    let path = files.path("agent.pem");
    let expect_error = async |part: &str| {
        let error = start_error(files.added_to(config("n1", &[]))).await;
        assert!(
            error.starts_with(&format!("tls_certificate: {} {part}", path.display())),
            "{error}"
        );
    };

    files.issue(&authority, |params| params.not_after = date_time_ymd(2001, 1, 1));
    expect_error("has expired: renew").await;
    files.issue(&authority, |params| params.not_before = date_time_ymd(4000, 1, 1));
    expect_error("is not valid yet: correct the clocks").await;
    files.issue(&authority, |params| rename(params, "www.example"));
    expect_error("lacks the name hearsay.internal: give").await;

    for purpose in [ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth] {
        files.issue(&authority, |params| params.extended_key_usages = vec![purpose]);
        expect_error("is not for both servers and clients: issue").await;
    }
    for name in ["another", "ca"] {
        files.issue(&Authority::new(name), |_| {});
        expect_error("is not from a trusted authority: add").await;
    }
}

#[tokio::test]
async fn an_authority_counts_although_the_one_before_it_has_no_line_end() {
    let new = Authority::new("new");
    let files = new.new_member();
    files.trust(&[&Authority::new("old"), &new]);

    let path = files.path("authorities.pem");
    let joined = fs::read_to_string(&path).unwrap().replace("-----\n-----", "----------");
    fs::write(path, joined).unwrap();
    Builder::from(files.added_to(config("n1", &[]))).start().await.unwrap();
}

#[tokio::test]
async fn a_key_that_every_user_can_read_is_refused() {
    let files = Authority::new("ca").new_member();
    fs::set_permissions(files.path("agent.key"), PermissionsExt::from_mode(0o644)).unwrap();
    let error = start_error(files.added_to(config("n1", &[]))).await;
    assert!(error.starts_with("tls_key") && error.contains("chmod 600"), "{error}");
}

/// OpenSSL makes the files, because ring cannot sign with these algorithms.
#[tokio::test]
async fn an_unsupported_algorithm_is_refused_with_the_supported_ones() {
    if !hearsay_testing::require(&[hearsay_testing::need::OPENSSL]) {
        return;
    }

    for (authority_curve, agent_curve, digest, setting) in [
        ("P-256", "P-521", "sha256", "tls_key"),
        ("P-521", "P-256", "sha256", "tls_authorities"),
        ("P-256", "P-256", "sha512", "tls_certificate"),
    ] {
        let files = Authority::new("unused").new_member();
        let request = "openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve";
        let script = format!(
            "{request}:{authority_curve} -subj /CN=ca -keyout ca.key -out authorities.pem && \
             {request}:{agent_curve} -subj /CN=agent -keyout agent.key -out agent.pem -{digest} \
             -CA authorities.pem -CAkey ca.key -addext basicConstraints=CA:false"
        );
        let made = Command::new("sh")
            .args(["-c", &script])
            .current_dir(files.path(""))
            .output()
            .unwrap();
        assert!(made.status.success(), "{made:?}");

        let error = start_error(files.added_to(config("n1", &[]))).await;
        assert!(error.starts_with(setting) && error.contains("unsupported"), "{error}");
        assert!(error.contains("P-256 or P-384"), "{error}");
    }
}

#[tokio::test]
async fn a_wrong_setting_or_file_is_named() {
    let authority = Authority::new("ca");
    let files = authority.new_member();
    let other = authority.new_member();
    let good = files.added_to(config("n1", &[]));
    let path = |path: std::path::PathBuf| path.to_str().unwrap().to_owned();

    for (key, text, part) in [
        ("tls_certificate", path(files.path("missing")), "missing: No such file"),
        (
            "tls_certificate",
            path(files.path("agent.key")),
            "there is no certificate in it",
        ),
        ("tls_key", path(files.path("agent.pem")), "there is no unencrypted key"),
        (
            "tls_key",
            path(other.path("agent.key")),
            "it is not the key of the first certificate",
        ),
        ("tls_authorities", path(files.path("")), "not a file"),
        ("tls_name", "two words".to_owned(), "is no DNS name"),
        ("tls_connections", "1".to_owned(), "at least 2"),
    ] {
        let mut wrong = good.clone();
        wrong.set(key, &text).unwrap();
        let error = start_error(wrong).await;
        assert!(error.starts_with(key) && error.contains(part), "{error}");
    }

    let mut incomplete = good.clone();
    incomplete.tls_certificate = None;
    assert!(
        start_error(incomplete)
            .await
            .starts_with("tls_certificate: tls_key is set")
    );

    let transport = MemoryNetwork::new().bind(([10, 0, 0, 1], 7400).into()).unwrap();
    let with_transport = Builder::from(files.added_to(Config::default())).transport(transport);
    assert!(
        with_transport
            .start()
            .await
            .unwrap_err()
            .to_string()
            .contains("cannot also gossip over TLS")
    );
}

#[tokio::test]
async fn files_from_windows_work() {
    let authority = Authority::new("ca");
    let n1 = TlsMember::start(authority.new_member(), config("n1", &[])).await;

    let files = authority.new_member();
    for path in ["agent.pem", "agent.key", "authorities.pem"].map(|name| files.path(name)) {
        let text = fs::read_to_string(&path).unwrap();
        fs::write(path, format!("\u{feff}{}", text.replace('\n', "\r\n"))).unwrap();
    }
    let n2 = TlsMember::start(files, config("n2", &[&n1.agent])).await;
    n2.wait_for_state("n1", State::Alive).await;
}

#[tokio::test]
async fn each_end_checks_authority_and_name_and_the_caller_learns_why_it_cannot_join() {
    let ours = Authority::new("ours");
    let theirs = Authority::new("theirs");
    let strict = TlsMember::start(ours.new_member(), config("strict", &[])).await;

    // These two accept the certificate of `strict`, so only its own checks keep them out.
    let foreign_files = theirs.new_member();
    foreign_files.trust(&[&ours, &theirs]);
    let web_files = ours.new_member();
    web_files.issue(&ours, |params| rename(params, "www.example"));

    for (files, problem) in [
        (foreign_files, "is not from a trusted authority"),
        (web_files, "lacks the"),
    ] {
        let mut lenient = config("lenient", &[&strict.agent]);
        lenient.tls_name = Some(gossip_node::tls::ANY_NAME.to_owned());
        let lenient = TlsMember::start(files, lenient).await;
        wait_for_cause(
            &lenient.agent,
            &format!("it finds that this agent's certificate {problem}"),
        )
        .await;

        let caller = TlsMember::start(ours.new_member(), config("caller", &[&lenient.agent])).await;
        wait_for_cause(&caller.agent, &format!("since its certificate {problem}")).await;
        assert_eq!(lenient.counter("datagrams_received").await, 0);
    }

    assert_eq!(strict.counter("datagrams_received").await, 0);
    assert!(strict.counter("tls_connections_refused").await >= 2);
}

#[tokio::test]
async fn an_agent_with_tls_and_one_without_both_name_that_as_a_cause() {
    let authority = Authority::new("ca");
    for long_messages in [false, cfg!(feature = "long-messages")] {
        let mut plain = config("plain", &[]);
        plain.long_messages = long_messages;
        let (plain, _) = Builder::from(plain).start().await.unwrap();

        let secure = TlsMember::start(authority.new_member(), config("secure", &[&plain])).await;
        wait_for_cause(&secure.agent, "All members need TLS, or none").await;

        let (caller, _) = Builder::from(config("caller", &[&secure.agent])).start().await.unwrap();
        wait_for_cause(&caller, "If that agent has --tls-certificate, this one needs it too").await;
    }
}

#[tokio::test]
async fn the_authority_is_replaced_without_loss_and_a_member_that_keeps_the_old_one_is_cut_off() {
    let old = Authority::new("old");
    let new = Authority::new("new");
    let mut members = start_tls_cluster(&old, 3, use_lan_timing).await;
    let [n1, n2, left_behind] = &mut members[..] else {
        unreachable!()
    };
    let reload = async |member: &TlsMember| member.agent.reload(member.config.clone()).await.unwrap().changed;

    for member in [&n1, &n2, &left_behind] {
        member.files.trust(&[&old, &new]);
        assert_eq!(reload(member).await, ["tls_authorities"]);
        assert!(reload(member).await.is_empty());
    }

    for member in [&n1, &n2] {
        n1.agent.send("n2", "during the change").await.unwrap();
        member.files.issue(&new, |_| {});
        assert_eq!(reload(member).await, ["tls_certificate", "tls_key"]);
    }
    for _ in 0..2 {
        assert_eq!(
            next_non_member_line(&mut n2.events).await,
            "n1  message  during the change"
        );
    }

    left_behind.agent.send("n2", "still trusted").await.unwrap();
    assert_eq!(next_non_member_line(&mut n2.events).await, "n3  message  still trusted");

    for member in [&n1, &n2] {
        member.files.trust(&[&new]);
        reload(member).await;
    }
    until_async("n3 is refused", async || {
        let one_datagram = gossip_node::SendOptions::default().relay(false);
        let _ = left_behind
            .agent
            .send_with("n2", "no longer trusted", one_datagram)
            .await;
        n2.counter("tls_connections_refused").await > 0
    })
    .await;
    n1.agent.send("n2", "after the change").await.unwrap();
    assert_eq!(
        next_non_member_line(&mut n2.events).await,
        "n1  message  after the change"
    );
}

#[tokio::test]
async fn a_reload_can_name_other_files_but_cannot_turn_tls_off_or_use_bad_files() {
    let authority = Authority::new("ca");
    let n1 = TlsMember::start(authority.new_member(), config("n1", &[])).await;
    let mut plain = config("n1", &[]);
    plain.bind.clone_from(&n1.config.bind);
    let file_keys = ["tls_certificate", "tls_key", "tls_authorities"];

    for _ in 0..2 {
        let reloaded = n1.agent.reload(plain.clone()).await.unwrap();
        assert_eq!((reloaded.changed, reloaded.restart), (vec![], file_keys.to_vec()));
    }

    let moved = authority.new_member();
    let mut renamed = moved.added_to(plain);
    renamed.name = Some("renamed".to_owned());
    fs::write(moved.path("agent.key"), "").unwrap();
    assert!(
        n1.agent
            .reload(renamed.clone())
            .await
            .unwrap_err()
            .to_string()
            .starts_with("tls_key: ")
    );
    assert_eq!(n1.agent.members().await.unwrap()[0].name, "n1", "nothing has changed");

    moved.issue(&authority, |_| {});
    assert_eq!(n1.agent.reload(renamed.clone()).await.unwrap().changed[1..], file_keys);
    assert!(n1.agent.reload(renamed).await.unwrap().changed.is_empty());

    // From now on, the agent watches the new files.
    moved.issue(&authority, |_| {});
    until_async("the renewal is noticed", async || n1.counter("tls_renewals").await == 2).await;
}

#[tokio::test]
async fn established_connections_end_when_a_certificate_expires_and_a_renewal_brings_the_member_back() {
    let authority = Authority::new("ca");

    // A short suspicion lets n1 declare n2 dead soon after the expiry.
    let mut impatient = config("n1", &[]);
    impatient.protocol.suspicion_min = Some(Duration::from_secs(1));
    let n1 = TlsMember::start(authority.new_member(), impatient).await;

    let files = authority.new_member();
    let expiry = SystemTime::now() + Duration::from_secs(5);
    files.issue(&authority, |params| expire_at(params, expiry));
    let n2 = TlsMember::start(files, config("n2", &[&n1.agent])).await;
    n1.wait_for_state("n2", State::Alive).await;

    until_async("a connection breaks", async || {
        n1.counter("tls_connections_broken").await > 0
    })
    .await;
    assert!(SystemTime::now() >= expiry);
    n1.wait_for_state("n2", State::Dead).await;

    n2.files.issue(&authority, |_| {});
    n1.wait_for_state("n2", State::Alive).await;
}

#!/usr/bin/env python3
"""Checks the usual URLs of PostgreSQL beside psql, and those of NATS and Valkey Sentinel."""
# programs: hearsay-home
# needs: deb:initdb=postgresql deb:nats-server conda:valkey-server apt:openssl namespaces isolated
# minutes: 2

import base64
import binascii
import json
import shutil
import signal
import socket
import subprocess
import time
from functools import partial
from pathlib import Path
from urllib.parse import quote

from home.scene import make_certificate
from lib.harness import Scene, equal, expect, free_port, free_ports, is_listening, main, relay, run, until
from provider.engines import Nats, Postgres, Valkey
from provider.pool import configure, sessions, sql
from provider.roles import PATIENCE, Home, Single, add_home, names
from provider.secured import PASSWORD, Discreet, SecuredPostgres, SecuredValkey, logs_are_discreet

ENCODED = quote(PASSWORD, safe="")


class Standby(Postgres):
    name = "standby"

    def __init__(self, primary: Postgres) -> None:
        self.primary = primary
        super().__init__(primary.scene)

    def prepare(self) -> list[object]:
        command, owner = super().prepare(), self.folder.owner()
        shutil.rmtree(self.folder)
        run("pg_basebackup", "-d", self.primary.url, "-D", self.folder, "-R", "--checkpoint=fast", "--no-sync")
        run("chown", "-R", owner, self.folder)
        return command


def agrees(url: str, *servers: Postgres) -> None:
    """Checks that a provider connects to the same server as psql, or that both fail."""
    scene = servers[0].scene
    port = subprocess.run(["psql", "-XAtw", url, "-c", "SHOW port"], capture_output=True, text=True).stdout.strip()
    flags = [f"--{name}=127.0.0.1:0" for name in ("http", "grpc", "mqtt")]
    process = scene.spawn("provider", scene.program, "provider", "--data=provider", *flags, "--database", url)
    if process.line(60):
        ours = f"application_name ~ '^process {process.child.pid} '"
        until(lambda: [str(it.port) for it in servers if sessions(it, ours)], [port], f"the server of {url}")
        process.stop()
    else:
        # A provider may fail to start at a standby.
        error = process.log.read_text().splitlines()[-1]
        equal(str(servers[-1].port) if "read-only transaction" in error else "", port, f"{url}: {error}")


def hosts(scene: Scene) -> None:
    """a provider chooses the same host as psql, and leaves a primary that becomes read-only"""
    primary = Postgres(scene)
    agrees(primary.url, primary)
    standby, listener = Standby(primary), scene.enter_context(socket.create_server(("127.0.0.1", 0)))
    ports = primary.port, standby.port, listener.getsockname()[1], free_port()
    a, b, silent, closed = (f"127.0.0.1:{port}" for port in ports)
    for wanted in ("read-write", "read-only", "primary", "standby", "prefer-standby"):
        for servers in (f"{a},{b}", f"{closed},{b},{a}", a, b):
            agrees(f"postgres://hearsay@{servers}/postgres?target_session_attrs={wanted}", primary, standby)
    for rest in (
        f"hearsay@{silent},{a}/postgres?connect_timeout=2&target_session_attrs=any",
        f"hearsay@localhost/postgres?port={primary.port}&keepalives_count=4&gssencmode=disable&client_encoding=UTF8",
        f"?host=localhost,localhost&port={ports[3]},{primary.port}&user=hearsay&dbname=postgres&sslsni=0",
        f"hearsay@:{primary.port}/postgres?hostaddr=127.0.0.1&options=-c%20work_mem%3D8MB&tcp_user_timeout=9000",
        f"hearsay@{a}/postgres?ssl=true",
    ):
        agrees(f"postgresql://{rest}", primary, standby)
    url = f"postgres://hearsay@{silent},{b}/postgres?connect_timeout=3&target_session_attrs=primary"
    error = run(scene.program, "provider", "--data", scene.folder / "none", "--database", url, code=1)
    expect(f"{silent}: no answer within 3 s" in error and f"{b}: it is a standby" in error, error)

    provider = Single(scene, "--database", f"postgres://hearsay@{silent},{b},{a}/postgres")
    add_home(provider, "first")
    until(lambda: sql(standby.url, "SELECT name FROM home_homes"), "first", "the standby's homes")
    configure(primary, "default_transaction_read_only", "on")
    sql(standby.url, "SELECT pg_promote()")
    until(lambda: provider.request("POST", "/api/homes", {"name": "second"})[0], 201, "a write", 10)
    until(lambda: sessions(primary), 0, "connections to the former primary")


def addresses(scene: Scene) -> None:
    """the second address of a name is reached, and a deletion knows a store whose URL has gained a host"""
    postgres, file = Postgres(scene), scene.folder / "hosts"
    port = relay(scene, "127.0.0.2", postgres.port)
    scene.enter_context(socket.create_server(("127.0.0.1", port)))
    file.write_text("127.0.0.1 db\n127.0.0.2 db\n")
    provider = Single(scene)
    private = ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"', file]
    command = [*private, *provider.command_line]

    def restart(servers: str) -> None:
        provider.process.stop()
        provider.launch([*command, f"--series=eu=postgres://hearsay@{servers}/postgres?sslmode=prefer"], "operator-key")

    restart(f"db:{port}")
    Home(provider, "first", "eu").recovers()
    restart(f"127.0.0.1:{free_port()},db:{port}")
    provider.call("DELETE", "/api/homes/first", status=204)
    equal(sql(postgres.url, "SELECT count(*) FROM home_readings"), "0", "the readings of a deleted home")


def certificates(scene: Scene) -> None:
    """a file of passwords and client certificates work as for psql"""
    postgres, passwords = SecuredPostgres(scene), scene.folder / "pgpass"
    url = postgres.form.format(f"home@127.0.0.1:{postgres.port}", postgres.authority)
    passwords.touch(0o600)
    passwords.write_text("127.0.0.1:*:home:home:" + PASSWORD.replace(":", "\\:"))
    sql(f"{url}&passfile={passwords}", "SELECT 1")
    agrees(f"{url}&passfile={passwords}", postgres)
    authority, certificate, key = make_certificate(scene, "home")
    # This recipe of PostgreSQL's manual makes X.509 version 1.
    request, old, old_key = (scene.folder / name for name in ("old.csr", "old.pem", "old.key"))
    run("openssl", "req", "-new", "-nodes", "-subj", "/CN=home", "-out", request, "-keyout", old_key)
    signer = ["-CA", authority, "-CAkey", authority.with_suffix(".cak")]
    run("openssl", "x509", "-req", "-text", "-in", request, *signer, "-out", old)
    rules = postgres.folder / "pg_hba.conf"
    rules.write_text(rules.read_text().replace("scram-sha-256", "cert"))
    configure(postgres, "ssl_ca_file", str(shutil.copy(authority, postgres.folder)))
    sql(f"{url}&sslcert={old}&sslkey={old_key}", "SELECT 1")
    for pair in ((certificate, key), (old, old_key), (certificate, old_key), make_certificate(scene, "other")[1:]):
        agrees("{}&sslcert={}&sslkey={}&ssl_min_protocol_version=TLSv1.3".format(url, *pair), postgres)
    agrees(url, postgres)
    logs_are_discreet(scene)


class ConfiguredNats(Nats):
    def __init__(self, scene: Scene, settings: str) -> None:
        self.settings = settings
        super().__init__(scene)

    def prepare(self) -> list[object]:
        (self.folder / "nats.conf").write_text(self.settings)
        return [*super().prepare(), "-c", self.folder / "nats.conf"]


class NKey:
    """An Ed25519 key in the notation of NATS. `kind` is O, A or U, for an operator, an account or a user."""

    def __init__(self, scene: Scene, kind: str) -> None:
        self.file, number = scene.folder / f"nkey-{kind}", ord(kind) - ord("A")
        run("openssl", "genpkey", "-algorithm", "ed25519", "-out", self.file)
        self.public = self.spell(bytes([number << 3]), run("openssl", "pkey", "-pubout", "-in", self.file))
        self.seed = self.spell((18 << 11 | number << 6).to_bytes(2), self.file.read_text())

    @staticmethod
    def spell(prefix: bytes, pem: str) -> str:
        raw = prefix + base64.b64decode(pem.splitlines()[1])[-32:]
        return base64.b32encode(raw + binascii.crc_hqx(raw, 0).to_bytes(2, "little")).decode().rstrip("=")

    def issue(self, subject: "NKey", **claims: object) -> str:
        """Returns a JWT."""
        body = {"iat": int(time.time()), "iss": self.public, "sub": subject.public, "nats": {"version": 2, **claims}}
        parts = [json.dumps(part).encode() for part in ({"typ": "JWT", "alg": "ed25519-nkey"}, body)]
        text = self.file.with_suffix(".jwt")
        text.write_bytes(b".".join(base64.urlsafe_b64encode(part).rstrip(b"=") for part in parts))
        signature = subprocess.check_output(["openssl", "pkeyutl", "-sign", "-rawin", "-inkey", self.file, "-in", text])
        return f"{text.read_text()}.{base64.urlsafe_b64encode(signature).decode().rstrip('=')}"


def nats(scene: Scene) -> None:
    """lists of NATS URLs work with a password, a token, a credentials file, an NKey and a client certificate"""
    operator, account, user = (NKey(scene, kind) for kind in "OAU")
    free = {"subs": -1, "data": -1, "payload": -1}
    credentials, seed = scene.folder / "user.creds", scene.folder / "user.nk"
    blocks = ("NATS USER JWT", account.issue(user, type="user", **free)), ("USER NKEY SEED", user.seed)
    credentials.write_text("".join(f"-----BEGIN {it}-----\n{text}\n------END {it}------\n\n" for it, text in blocks))
    seed.write_text(user.seed)
    trust = f"""operator: "{operator.issue(operator, type="operator")}"
        resolver: MEMORY
        resolver_preload {{ {account.public}: "{operator.issue(account, type="account", limits=free | {"conn": -1})}" }}
    """
    ca, certificate, key = make_certificate(scene, "nats")
    tls = f'tls {{ cert_file: "{certificate}", key_file: "{key}", ca_file: "{ca}", verify: true }}'
    flags = ["--database", Postgres(scene).url, "--cache", Valkey(scene).url]
    for name, settings, start, query in (
        ("password", f'authorization {{ user: home, password: "{PASSWORD}" }}', f"nats://home:{ENCODED}@", ""),
        ("token", f'authorization {{ token: "{PASSWORD}" }}', f"nats://{ENCODED}@", ""),
        ("credentials", trust, "nats://", f"?creds={credentials}"),
        ("nkey", f"authorization {{ users: [{{ nkey: {user.public} }}] }}", "nats://", f"?creds={seed}"),
        ("certificate", tls, "tls://", f"?ca={ca}&cert={certificate}&key={key}"),
    ):
        urls = ",".join(f"{start}127.0.0.1:{port}" for port in (ConfiguredNats(scene, settings).port, free_port()))
        provider = Discreet(scene, *flags, "--nats", urls + query)
        Home(provider, name, "default").obeys()
        provider.process.stop()
    logs_are_discreet(scene)


class Watched:
    """A primary, a replica and a Sentinel. All demand TLS with a client certificate, and logins."""

    def __init__(self, scene: Scene) -> None:
        self.scene, self.files = scene, make_certificate(scene, "valkey")
        self.primary, self.replica, self.sentinel = free_ports(3)
        data = f"""user home on ">{PASSWORD}" {SecuredValkey.rights} +select +wait
            masterauth admin
            repl-diskless-sync-delay 0
            save ""
        """
        self.processes = [
            scene.background("primary", "valkey-server", self.file(self.primary, data)),
            scene.background("replica", "valkey-server", self.file(self.replica, data)),
        ]
        until(lambda: is_listening(self.primary) and is_listening(self.replica), True, "Valkey")
        self.ask(self.replica, f"REPLICAOF 127.0.0.1 {self.primary}")
        until(lambda: "state=online" in self.ask(self.primary, "INFO replication"), True, "replication")
        rights = "+sentinel|master +sentinel|replicas +sentinel|get-master-addr-by-name"
        watch = f"""user home on ">{PASSWORD}" {rights}
            sentinel monitor home 127.0.0.1 {self.primary} 1
            sentinel auth-pass home admin
        """
        scene.background("sentinel", "valkey-server", self.file(self.sentinel, watch), "--sentinel")
        until(partial(is_listening, self.sentinel), True, "Sentinel")
        until(lambda: "\nok\n" in self.ask(self.sentinel, "SENTINEL REPLICAS home"), True, "the Sentinel's replicas")

    def file(self, port: int, settings: str) -> Path:
        (folder := self.scene.folder / str(port)).mkdir()
        tls = "tls-ca-cert-file {}\ntls-cert-file {}\ntls-key-file {}\ntls-replication yes".format(*self.files)
        common = f"bind 127.0.0.1\nport 0\ntls-port {port}\ndir {folder}\nrequirepass admin"
        (folder / "valkey.conf").write_text(f"{common}\n{tls}\n{settings}")
        return folder / "valkey.conf"

    def ask(self, port: int, command: str) -> str:
        ca, certificate, key = self.files
        login = ["--tls", "--cacert", ca, "--cert", certificate, "--key", key, "-a", "admin", "--no-auth-warning"]
        return run("valkey-cli", *login, "-p", port, *command.split())

    def url(self, service: str = "home") -> str:
        servers, query = f"127.0.0.1:{free_port()},127.0.0.1:{self.sentinel}", "ca={}&cert={}&key={}"
        return f"rediss+sentinel://home:{ENCODED}@{servers}/{service}/1?{query.format(*self.files)}"


def sentinel(scene: Scene) -> None:
    """with Sentinel, a deletion waits for the replica, and the old values of a promoted one are replaced"""
    valkey = Watched(scene)
    names(Discreet(scene, "--cache", valkey.url("typo"), name="typo"), "/health", "", "No such master")
    own = Discreet(scene, "--cache", f"{valkey.url()}&sentinel_password=admin", name="own")
    own.get("/health")
    provider = Discreet(scene, "--cache", valkey.url())
    home, _ = (Home(provider, name, "default") for name in ("first", "second"))
    valkey.processes[1].child.send_signal(signal.SIGSTOP)
    for _attempt in range(2):
        problem = provider.call("DELETE", "/api/homes/second", status=503)
        expect("0 of 1 replicas" in problem["detail"], problem["detail"])
    valkey.processes[1].child.send_signal(signal.SIGCONT)
    until(lambda: provider.request("DELETE", "/api/homes/second")[0], 204, "the deletion")
    equal(valkey.ask(valkey.replica, "-n 1 KEYS *").split(), ["hearsay:home:first"], "the replica's keys")

    valkey.ask(valkey.replica, "CONFIG SET masterauth wrong")
    valkey.ask(valkey.primary, "CLIENT KILL TYPE replica")
    home.plug.report(42.5)
    home.shows(42.5)
    until(lambda: valkey.ask(valkey.sentinel, "SENTINEL FAILOVER home").strip(), "OK", "the failover", PATIENCE)

    def has_moved() -> bool:
        home.remote("/api/devices")
        return valkey.ask(valkey.replica, "-n 1 HGET hearsay:home:first epoch").strip() == "1"

    until(has_moved, True, "values at the new primary", 8)
    home.shows(42.5)
    home.recovers()
    logs_are_discreet(scene)


if __name__ == "__main__":
    main(hosts, addresses, certificates, nats, sentinel)

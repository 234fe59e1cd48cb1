#!/usr/bin/env -S python3 -B
"""Five real agents gossip over TLS without UDP, through a change of their authority; strangers get nothing."""
# programs: hearsay
# needs: namespaces apt:nft=nftables apt:openssl
# minutes: 2

import json
import os
import re
import shutil
import socket
import ssl
import struct
import sys
import time
from pathlib import Path

from lib.harness import Process, Scene, equal, expect, main, run, until

MANUAL = Path(__file__).resolve().parents[2] / "docs/library/tls.md"
MAKE_AUTHORITY, MAKE_CERTIFICATE, *_ = re.findall(r"```sh\n(.*?)```", MANUAL.read_text(), re.DOTALL)

PORT = 7400


def new_authority(scene: Scene, name: str) -> Path:
    folder = scene.folder / name
    folder.mkdir()
    run("sh", "-ec", f"cd {folder}\n{MAKE_AUTHORITY}")
    return folder


def issue(authority: Path, folder: Path, commands: str = MAKE_CERTIFICATE) -> None:
    """Puts a new key and certificate into a folder."""
    run("sh", "-ec", f"cd {authority}\n{commands}")
    folder.mkdir(exist_ok=True)
    for name in ("agent.key", "agent.pem"):
        shutil.copy(authority / name, folder)


def trust(folder: Path, *authorities: Path) -> None:
    bundle = "".join((authority / "authorities.pem").read_text() for authority in authorities)
    (folder / "authorities.pem").write_text(bundle)


class Agent:
    def __init__(self, scene: Scene, number: int, authority: Path) -> None:
        self.scene = scene
        self.name = f"n{number}"
        self.ip = f"127.0.0.{number}"
        self.folder = scene.folder / self.name
        self.api = scene.folder / f"{self.name}.sock"
        self.command = [scene.program, f"--api={self.api}"]

        issue(authority, self.folder)
        trust(self.folder, authority)
        self.process = self.start()

    def start(self) -> Process:
        """Starts the agent with one TLS setting from each source: the file, a variable and a flag."""
        settings = self.folder / "agent.toml"
        settings.write_text(f'tls_authorities = "{self.folder}/authorities.pem"\n')
        variables = {"HEARSAY_TLS_KEY": f"{self.folder}/agent.key"}
        flags = [f"--config={settings}", f"--tls-certificate={self.folder}/agent.pem", "--long-messages"]
        flags += [f"--name={self.name}", f"--bind={self.ip}", "--join=127.0.0.1"]

        self.process = self.scene.background(self.name, *self.command, "agent", *flags, env=variables)
        self.process.logged("(serving)")
        return self.process

    def get(self, path: str) -> str:
        with socket.socket(socket.AF_UNIX) as connection:
            connection.settimeout(10)
            connection.connect(str(self.api))
            connection.sendall(f"GET {path} HTTP/1.0\r\nHost: agent\r\n\r\n".encode())
            return connection.makefile("rb").read().decode().partition("\r\n\r\n")[2]

    def counter(self, name: str) -> int:
        return int(re.findall(rf"^hearsay_{name}_total (\d+)", self.get("/metrics"), re.MULTILINE)[0])

    def alive(self) -> list[str]:
        return [member["name"] for member in json.loads(self.get("/api/members")) if member["state"] == "alive"]

    def values(self, key: str) -> list[str]:
        return [entry["value"] for entry in json.loads(self.get("/api/state"))["entries"] if entry["key"] == key]


def add_rules(scene: Scene, table: str, *rules: str) -> None:
    run("nft", f"add table inet {table}; add chain inet {table} input {{ type filter hook input priority 0; }}")
    scene.callback(run, "nft", f"add table inet {table}; delete table inet {table}")
    for rule in rules:
        run("nft", f"add rule inet {table} input {rule}")


def wait_until_alive(observers: list[Agent], members: list[Agent]) -> None:
    for observer in observers:
        until(observer.alive, [member.name for member in members], f"live members at {observer.name}", 60)


def start_cluster(scene: Scene, authority: Path) -> list[Agent]:
    add_rules(scene, "no_udp", "meta l4proto udp counter drop")
    agents = [Agent(scene, number, authority) for number in range(1, 6)]
    wait_until_alive(agents, agents)
    return agents


def expect_no_udp() -> None:
    """Asserts that the agents have not even tried UDP, and that the rule would have noticed it."""
    expect("packets 0 " in run("nft", "list table inet no_udp"), "an agent has sent UDP")
    with socket.socket(type=socket.SOCK_DGRAM) as probe:
        probe.sendto(b"probe", ("127.0.0.1", PORT))
    expect("packets 1 " in run("nft", "list table inet no_udp"), "the rule does not drop UDP")


def exercise(scene: Scene, agents: list[Agent], stage: str) -> None:
    """Lets each agent send an event and change its state, and sends a long message."""
    for agent in agents:
        run(*agent.command, "event", stage, agent.name)
        run(*agent.command, "state", "set", "stage", stage)

    message = scene.folder / "message"
    message.write_text(stage * 400_000)
    receiver = scene.background(f"receive-{stage}", *agents[-1].command, "receive")
    run("sh", "-c", f'"$@" < {message}', "-", *agents[1].command, "send", "--long", agents[-1].name, "-")
    equal(receiver.child.wait(30), 0, "exit code of receive")
    expect(receiver.log.read_text() == message.read_text(), f"the long message of {stage} differs")

    for agent in agents:
        expect_stage(scene, agent, stage, [sender.name for sender in agents])


def expect_stage(scene: Scene, agent: Agent, stage: str, senders: list[str]) -> None:
    watch = [*agent.command, "watch", "--json", "--after", 0, f"event:{stage}"]
    with Process(scene.folder / f"{agent.name}-{stage}.log", *watch) as watcher:
        until(lambda: watcher.log.read_text().count("\n"), len(senders), f"events of {stage} at {agent.name}")
        payloads = sorted(json.loads(line)["payload"] for line in watcher.log.read_text().splitlines())
    equal(payloads, senders, f"events of {stage} at {agent.name}")
    until(lambda: agent.values("stage"), [stage] * len(senders), f"state at {agent.name}")


def wait_for_renewals(agents: list[Agent], count: int) -> None:
    until(lambda: [agent.counter("tls_renewals") for agent in agents], [count] * len(agents), "renewals")


def frame(kind: int, body: bytes) -> bytes:
    return struct.pack(">BH", kind, len(body)) + body


def greet(agent: Agent, certificate: Path | None, version: ssl.TLSVersion = ssl.TLSVersion.TLSv1_3) -> bytes | str:
    """Sends a member's first frame with OpenSSL. Returns the response, or OpenSSL's name for the refusal."""
    context = ssl.create_default_context(cafile=agent.folder / "authorities.pem")
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    context.maximum_version = version
    if certificate:
        context.load_cert_chain(certificate / "agent.pem", certificate / "agent.key")

    hello = frame(1, b"hsay\x01\x01" + socket.inet_aton("127.0.0.99") + struct.pack(">H", PORT))
    try:
        with (
            socket.create_connection((agent.ip, PORT), timeout=10) as tcp,
            context.wrap_socket(tcp, server_hostname="hearsay.internal") as tls,
        ):
            tls.sendall(hello)
            return tls.recv(1000)
    except ssl.SSLError as error:
        return str(error.reason).partition("ALERT_")[2] or str(error)


def welcome(agent: Agent) -> bytes:
    return frame(2, socket.inet_aton(agent.ip) + struct.pack(">H", PORT))


def rotation(scene: Scene) -> None:
    """Events, state and long messages pass at each step of a change of the authority, and a crash is detected."""
    old = new_authority(scene, "old")
    new = new_authority(scene, "new")
    agents = start_cluster(scene, old)
    former_member = scene.folder / "former"
    issue(old, former_member)
    exercise(scene, agents, "start")

    for agent in agents:
        trust(agent.folder, old, new)
    exercise(scene, agents, "adding")
    wait_for_renewals(agents, 1)

    for agent in agents[:2]:
        issue(new, agent.folder)
    wait_for_renewals(agents[:2], 2)
    exercise(scene, agents, "mixed")

    for agent in agents[2:]:
        issue(new, agent.folder)
    wait_for_renewals(agents, 2)
    equal(greet(agents[0], former_member), welcome(agents[0]), "the old authority, while it is trusted")

    for agent in agents:
        trust(agent.folder, new)
        run(*agent.command, "reload")
    wait_for_renewals(agents, 3)
    exercise(scene, agents, "done")

    for agent in agents:
        equal(agent.counter("tls_datagrams_dropped"), 0, f"dropped datagrams at {agent.name}")
        equal(re.findall(r"WARN.*|member failed", agent.process.log.read_text()), [], f"the log of {agent.name}")
    expect(isinstance(greet(agents[0], former_member), str), "the old authority is still trusted")

    *survivors, victim = agents
    victim.process.kill()
    killed_at = time.monotonic()
    wait_until_alive(survivors, survivors)
    print(f"all have detected the crash after {time.monotonic() - killed_at:.1f} s")
    victim.start()
    wait_until_alive(agents, agents)
    expect_no_udp()


def power_loss(scene: Scene) -> None:
    """A machine vanishes without closing its connections, is declared dead, and returns at the same address."""
    agents = start_cluster(scene, new_authority(scene, "authority"))
    exercise(scene, agents, "before")

    *survivors, victim = agents
    add_rules(scene, "silence", f"ip saddr {victim.ip} drop", f"ip daddr {victim.ip} drop")
    victim.process.kill()
    killed_at = time.monotonic()
    wait_until_alive(survivors, survivors)
    print(f"all have detected the loss after {time.monotonic() - killed_at:.1f} s")
    exercise(scene, survivors, "without")

    run("nft", "delete table inet silence")
    victim.start()
    started_at = time.monotonic()
    wait_until_alive(agents, agents)
    print(f"it is back after {time.monotonic() - started_at:.1f} s")
    exercise(scene, agents, "after")

    for agent in survivors:
        failed = re.findall(r'member failed name="?(\w+)', agent.process.log.read_text())
        equal(failed, [victim.name], f"failed members at {agent.name}")
    expect_no_udp()


def strangers(scene: Scene) -> None:
    """OpenSSL gets a response with a member's certificate, and only a refusal with any other."""
    ours = new_authority(scene, "ours")
    agent = Agent(scene, 1, ours)
    equal(greet(agent, agent.folder), welcome(agent), "a member's certificate")
    equal(greet(agent, None), "CERTIFICATE_REQUIRED", "no certificate")
    equal(greet(agent, agent.folder, ssl.TLSVersion.TLSv1_2), "PROTOCOL_VERSION", "TLS 1.2")

    stranger = scene.folder / "stranger"
    for authority, commands, alert, warning in [
        # The manual gives all authorities the same subject, so only the signature tells them apart.
        (new_authority(scene, "theirs"), MAKE_CERTIFICATE, "DECRYPT_ERROR", "is not from a trusted authority"),
        (ours, MAKE_CERTIFICATE.replace("hearsay.internal", "www.example"), "BAD_CERTIFICATE", "lacks the name"),
        (ours, MAKE_CERTIFICATE.replace(",clientAuth", ""), "UNSUPPORTED_CERTIFICATE", "is not for both"),
        (ours, MAKE_CERTIFICATE.replace("-days 90", "-days 0") + "sleep 2", "CERTIFICATE_EXPIRED", "has expired"),
    ]:
        issue(authority, stranger, commands)
        equal(greet(agent, stranger), alert, f"a certificate that {warning}")
        agent.process.logged(f"(from a caller, since its certificate {warning})", 10)

    with socket.create_connection((agent.ip, PORT), timeout=10) as cleartext:
        cleartext.sendall(b"GET / HTTP/1.0\r\n\r\n")
        response = cleartext.recv(1000)
    equal((response[:1], len(response)), (b"\x15", 7), "the response to cleartext, which is one alert")

    until(lambda: agent.counter("tls_connections_refused"), 7, "refusals")
    equal(agent.counter("tls_connections_accepted"), 1, "accepted connections")


if "IN_NAMESPACE" not in os.environ:
    os.environ["IN_NAMESPACE"] = "1"
    os.execlp("unshare", "unshare", "--net", *sys.argv)
run("ip", "link", "set", "lo", "up")
main(rotation, power_loss, strangers)

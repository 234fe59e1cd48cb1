#!/usr/bin/env -S python3 -B
"""Runs the program as a newcomer does, with its default addresses."""
# programs: hearsay-home
# needs: namespaces deb:mosquitto deb:mosquitto_pub=mosquitto-clients apt:curl isolated
# minutes: 1

import json
import re
import socket
import stat
from pathlib import Path

from home.scene import POWER, RELAY, plug
from lib.harness import Process, Scene, equal, expect, main, run, until

CURL_UNTRUSTED = 60


def start(scene: Scene, *flags: str) -> tuple[Process, Path]:
    """Starts a module without a variable, and returns it and its folder."""
    equal([name for _, name in socket.if_nameindex() if is_up(name)], ["lo"], "the interfaces of this network")
    module = scene.spawn("module", "env", "-i", scene.program, "module", *flags)
    urls = json.loads(module.line())
    ends = [re.sub("//.*:", "", urls[protocol]) for protocol in ("http", "grpc", "mqtt")]
    equal(ends, ["https:7490", "https:7491", "mqtt:1883"], "schemes and ports")
    return module, scene.folder / "hearsay-home"


def is_up(interface: str) -> bool:
    return bool(run("ip", "link", "show", "up", "dev", interface))


def secret(data: Path, name: str) -> str:
    equal(stat.S_IMODE((data / name).stat().st_mode), 0o600, f"the mode of {name}")
    return (data / name).read_text().strip()


def curl(data: Path, path: str, key: str = "") -> str:
    trust = ["--cacert", data / "certificate.pem", "--resolve", "hearsay:7490:127.0.0.1"]
    header = f"authorization: Bearer {key or secret(data, 'owner-key')}"
    return run("curl", "-sS", "--noproxy", "*", *trust, "-H", header, f"https://hearsay:7490{path}")


def defaults(scene: Scene) -> None:
    """it makes its folder, secrets and certificate, and serves curl, the client and a device"""
    module, data = start(scene)
    login = ["-h", "127.0.0.1", "-u", "devices", "-P", secret(data, "mqtt-password"), "-q", 1]
    for topic, payload in [*plug("plug"), ("plug/state", {"power": 7})]:
        run("mosquitto_pub", *login, "-r", "-t", topic, "-m", json.dumps(payload))
    equal(json.loads(curl(data, "/api/devices/plug"))["points"][POWER]["value"], 7, "the power in curl")
    run("curl", "-sS", "--noproxy", "*", "https://127.0.0.1:7490/health", code=CURL_UNTRUSTED)
    expect("7490" in module.log.read_text(), "the log lacks the page's address")
    for name in ("identity.pem", "mqtt-password"):
        expect(secret(data, name) not in module.log.read_text(), f"the log shows {name}")

    untrusting = ["--key", secret(data, "owner-key"), "--direct", "https://127.0.0.1:7491"]
    client = [*untrusting, "--trust", data / "certificate.pem"]
    expect("certificate" in run(scene.program, "devices", *untrusting, code=1), "the error names no certificate")
    expect(POWER in run(scene.program, "devices", *client), "the client does not list the power")
    expect(re.search(r"\b7\b", run(scene.program, "history", "plug", POWER, *client)), "the history lacks 7")
    run("mosquitto_pub", *login, "-r", "-t", "ready", "-m", "yes")
    device = scene.spawn("device", "mosquitto_sub", *login, "-t", "plug/set", "-t", "ready")
    equal(device.line(), "yes\n", "the retained message")
    command = scene.spawn("client", scene.program, "set", "plug", RELAY, "true", *client)
    equal(device.line(), "ON\n", "the command")
    run("mosquitto_pub", *login, "-t", "plug/relay", "-m", "ON")
    equal(command.child.wait(15), 0, "the exit code of a confirmed command")
    module.stop()


def secrets(scene: Scene) -> None:
    """a restart keeps the secrets, except one whose file was deleted"""
    module, data = start(scene)
    names = ("owner-key", "mqtt-password", "identity.pem")
    before = [secret(data, name) for name in names]
    module.stop()
    (data / "owner-key").unlink()
    start(scene)
    equal([secret(data, name) in before for name in names], [False, True, True], "unchanged secrets")
    equal(json.loads(curl(data, "/api/session"))["role"], "owner", "the role of the new key")
    equal(json.loads(curl(data, "/api/session", before[0]))["status"], 401, "the status for the old key")


def demo(scene: Scene) -> None:
    """--demo shows devices, and the page needs no file of the checkout"""
    _, data = start(scene, "--demo")
    until(lambda: len(json.loads(curl(data, "/api/devices"))["devices"]) > 2, True, "the demo has devices")
    files = re.findall(r'(?:src|href)="(?!data:|#)\.?/?([^"]+)"', curl(data, "/"))
    expect(files, "the page names no file")
    for file in files:
        content = curl(data, f"/{file}")
        expect(content and '"status":404' not in content, f"the page's file {file} is missing")


if __name__ == "__main__":
    main(defaults, secrets, demo)

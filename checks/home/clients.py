#!/usr/bin/env -S python3 -B
"""Uses the embedded broker with mosquitto_pub and mosquitto_sub, and mosquitto as the module's broker."""
# programs: hearsay-home
# needs: deb:mosquitto deb:mosquitto_pub=mosquitto-clients apt:openssl isolated
# minutes: 1

import json
import time
from pathlib import Path

from home.scene import POWER, RELAY, Module, Mosquitto, Plug, make_certificate, plug, sensor
from lib.harness import Process, Scene, equal, expect, free_port, main, run, until

VERSIONS = ("mqttv31", "mqttv311", "mqttv5")


def login(module: Module, version: str) -> list[object]:
    return ["-h", "127.0.0.1", "-p", module.mqtt_port, "-V", version, "-u", "devices", "-P", module.password]


def subscriber(module: Module, version: str, *flags: object) -> Process:
    """Starts mosquitto_sub, and returns when its subscriptions are in place."""
    run("mosquitto_pub", *login(module, version), "-q", 1, "-r", "-t", "ready", "-m", "yes")
    process = module.scene.spawn("subscriber", "mosquitto_sub", *login(module, version), "-v", *flags, "-t", "ready")
    equal(process.line(), "ready yes\n", f"the retained message for {version}")
    return process


def act_as_plug(module: Module, version: str) -> None:
    publish = ["mosquitto_pub", *login(module, version)]
    for topic, description in plug(version):
        run(*publish, "-q", 1, "-r", "-t", topic, "-m", json.dumps(description))
    for qos in (0, 1, 2):
        run(*publish, "-q", qos, "-t", f"{version}/state", "-m", json.dumps({"power": qos}))
        until(lambda: module.history(version, POWER), list(range(qos + 1)), f"readings by {version}")

    device = subscriber(module, version, "-q", 2, "-t", f"{version}/set")
    command = module.switch(version, True)
    equal(device.line(), f"{version}/set ON\n", f"the command for {version}")
    run(*publish, "-q", 2, "-t", f"{version}/relay", "-m", "ON")
    until(lambda: module.state(command), "confirmed", f"the command for {version}")
    equal(device.line(0.5), "", f"a further message for {version}")


def versions(scene: Scene) -> None:
    """clients of MQTT 3.1, 3.1.1 and 5 describe a plug, report with QoS 0, 1 and 2, and get its command once"""
    module = Module(scene)
    for version in VERSIONS:
        act_as_plug(module, version)


def logins(scene: Scene) -> None:
    """a wrong user, a wrong password and none are refused in each version"""
    module = Module(scene)
    topic, description = sensor("intruder", "power")
    for version, refusal in zip(VERSIONS, (4, 4, 134), strict=True):
        publish = ["mosquitto_pub", *login(module, version)[:6], "-q", 1, "-t", topic, "-m", json.dumps(description)]
        for wrong in (["-u", "devices", "-P", "wrong"], ["-u", "other", "-P", module.password], ["-u", "devices"], []):
            run(*publish, *wrong, code=refusal)
    equal(module.get("/api/devices")["devices"], [], "the devices")
    module.reported("mqtt_login")


def lose_device(module: Module, version: str) -> None:
    topic, description = sensor(version, "power", availability_topic=f"{version}/status")
    client = module.connect()
    client.publish_all([(topic, description), (f"{version}/status", "online")], retain=True)

    def available() -> object:
        return module.get(f"/api/devices/{version}")["points"][POWER]["available"]

    will = ["--will-topic", f"{version}/status", "--will-payload", "offline", "--will-retain", "--will-qos", 1]
    run("mosquitto_pub", *login(module, version), *will, "-q", 1, "-t", "goodbye", "-n")
    device = subscriber(module, version, *will)
    equal(available(), True, f"availability after an orderly end with {version}")
    device.child.kill()
    until(available, False, f"availability after the will of {version}")
    retained = run("mosquitto_sub", *login(module, version), "-t", f"{version}/status", "-C", 1, "-W", 10)
    equal(retained, "offline\n", f"the retained will of {version}")


def wills(scene: Scene) -> None:
    """the will of a killed client makes its device unavailable, and is retained"""
    module = Module(scene)
    for version in VERSIONS:
        lose_device(module, version)


def secure_mosquitto(scene: Scene, certificate: Path, key: Path) -> tuple[Mosquitto, str]:
    """Returns a mosquitto with a further listener that needs TLS and a password, and that listener's URL."""
    port, passwords = free_port(), scene.folder / "passwords"
    run("mosquitto_passwd", "-c", "-b", passwords, "home", "s3cret/@:")
    files = [f"certfile {certificate}", f"keyfile {key}", f"password_file {passwords}"]
    return Mosquitto(scene, f"listener {port} 127.0.0.1", *files), f"mqtts://home:s3cret%2F%40%3A@127.0.0.1:{port}"


def tls(scene: Scene) -> None:
    """--broker mqtts:// trusts SSL_CERT_FILE, logs in, and shows its password nowhere"""
    authority, certificate, key = make_certificate(scene, "broker")
    broker, url = secure_mosquitto(scene, certificate, key)
    module = Module(scene, "--broker", url, env={"SSL_CERT_FILE": str(authority)})
    equal(module.get("/api/session")["connected"], True, "connected")
    module.mqtt_port = broker.port
    Plug(module).works()
    expect("s3cret" not in f"{module.urls}{module.process.log.read_text()}", "the password is in the output")


def stays_out(scene: Scene, name: str, url: str, authority: Path, reason: str) -> None:
    module = Module(scene, "--broker", url, name=name, env={"SSL_CERT_FILE": str(authority)})
    equal(module.get("/api/session")["connected"], False, f"connected with {name}")
    log = module.process.log.read_text()
    expect(reason in log.lower(), f"the log does not name the {reason}")
    expect("s3cret" not in log, "the password is in the log")


def tls_refusals(scene: Scene) -> None:
    """another authority, another host's certificate and a wrong password keep the module out, and it says why"""
    authority, certificate, key = make_certificate(scene, "broker")
    _, url = secure_mosquitto(scene, certificate, key)
    stays_out(scene, "wrong-password", url.replace("%3A@", "@"), authority, "password")
    other_authority, certificate, key = make_certificate(scene, "other", "DNS:other.invalid")
    stays_out(scene, "other-authority", url, other_authority, "certificate")
    _, url = secure_mosquitto(scene, certificate, key)
    stays_out(scene, "other-host", url, other_authority, "certificate")


def outage(scene: Scene) -> None:
    """while mosquitto is down commands are refused; the module returns by itself and sends none of them"""
    broker = Mosquitto(scene)
    module = Module(scene, "--broker", broker.url)
    Plug(module).works()
    broker.process.stop()
    until(lambda: module.get("/api/session")["connected"], False, "connected")
    equal(module.switch("plug", False, expires_at=module.now() + 55_000)["state"], "refused", "the command")
    time.sleep(2)
    broker.start()
    listener = module.connect()
    listener.subscribe("plug/set")
    until(lambda: module.get("/api/session")["connected"], True, "connected", 60)
    equal(list(listener.messages(1)), [], "commands after the outage")
    equal(module.value("plug", RELAY), True, "the relay")
    Plug(module).works()


def denial(scene: Scene) -> None:
    """mosquitto's rules deny topics without an error, and the module logs it"""
    rules = scene.folder / "rules"
    rules.write_text("topic readwrite other/#\n")
    allowed = Module(scene, "--broker", Mosquitto(scene).url, name="allowed")
    denied = Module(scene, "--broker", Mosquitto(scene, f"acl_file {rules}").url, name="denied")
    until(lambda: "all topics" in denied.process.log.read_text(), True, "the log names the cause")
    expect("WARN" not in allowed.process.log.read_text(), "a module that may use all topics warns")


if __name__ == "__main__":
    main(versions, logins, wills, tls, tls_refusals, outage, denial)

#!/usr/bin/env python3
"""Webhooks of a demo, verified by PyPI's standardwebhooks: every kind of event, an outage, and TLS."""
# programs: hearsay
# needs: isolated apt:openssl pip:standardwebhooks
# minutes: 2

import http.server
import os
import signal
import ssl
import threading
import time
from typing import Any

from standardwebhooks.webhooks import Webhook  # type: ignore[import-not-found]

from lib.demo import EXAMPLE, Demo
from lib.harness import Scene, equal, expect, free_port, main, run, until, wait_for

SECRET = "tiger-lily"


class Receiver:
    """Verifies requests, and keeps their bodies by message ID."""

    def __init__(self, scene: Scene, demo: Demo, name: str, scheme: str = "http") -> None:
        self.scene, self.port = scene, free_port()
        self.messages: dict[str, Any] = {}
        self.verifier = Webhook(demo.run("webhook", "add", name, f"{scheme}://localhost:{self.port}/in").strip())

    def start(self, tls: ssl.SSLContext | None = None, delay: float = 0) -> None:
        receiver = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                body = self.rfile.read(int(self.headers["Content-Length"]))
                time.sleep(delay)
                receiver.messages[self.headers["webhook-id"]] = receiver.verifier.verify(body, dict(self.headers))
                self.send_response(204)
                self.end_headers()

            def log_message(self, *_: object) -> None:
                pass

        server = self.scene.enter_context(http.server.ThreadingHTTPServer(("127.0.0.1", self.port), Handler))
        if tls:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.scene.callback(server.shutdown)

    def of(self, kind: str) -> list[Any]:
        return [message["data"] for message in list(self.messages.values()) if message["type"] == kind]


def fail(demo: Demo, *words: object) -> str:
    return run(demo.program, *words, env=demo.variables, code=1)


def kinds(scene: Scene) -> None:
    """Each kind of event arrives, and none has a secret."""
    demo = scene.enter_context(Demo(scene.program, scene.folder, 4))
    receiver = Receiver(scene, demo, "all")
    receiver.start()
    # The first stops as for a reboot, which membership does not call dead.
    os.kill(demo.pid("h4"), signal.SIGTERM)
    os.kill(demo.pid("h3"), signal.SIGKILL)
    fail(demo, "exec", "--on", "h1", "--env", f"A={SECRET}", "--shell", f"echo $A {SECRET}; false")
    fail(demo, "batch", "run", "--on", "h1", "--count", 3, "--", "false")
    for version, bad in [("1", ""), ("2", "h2")]:
        run(EXAMPLE / "pack.sh", version, scene.folder / f"{version}.tar.gz", bad)
    update = ["--on", "h1,h2", "--ready", "3s", "--soak", "0s", "--every", "1s", "--archive"]
    check = f"test ! -e {scene.folder}/sick-$HEARSAY_HOST || {{ echo {SECRET}; false; }}"
    demo.run("update", "web=1", "--check", check, *update, scene.folder / "1.tar.gz")
    fail(demo, "update", "web=2", *update, scene.folder / "2.tar.gz")
    (scene.folder / "sick-h1").touch()
    job = scene.folder / "job.toml"
    job.write_text('[[stage]]\non = "h1"\nexec = { command = ["sleep", "300"] }\n')
    demo.run("schedule", "add", "slow", "--job", job, "--cron", "* * * * *", "--zone", "UTC")
    demo.run("schedule", "run", "slow", "--detach")

    equal(wait_for(lambda: receiver.of("schedule.skipped"), "a skipped run")[0]["schedule"], "slow", "schedule")
    until(lambda: [data["host"] for data in receiver.of("host.lost")], ["h3", "h4"], "lost hosts", 90)
    equal([data["hosts"] for data in receiver.of("job.failed")], [["h1"], ["h2"]], "failed jobs")
    equal([data["batch"] for data in receiver.of("batch.failed")], [1], "failed batches")
    equal([data["name"] for data in receiver.of("update.rollback")], ["web"], "rollbacks")
    expect(("web", "h1") in [(it["component"], it["host"]) for it in receiver.of("component.unhealthy")], "unhealthy")
    expect(SECRET not in str(receiver.messages), f"a secret in {receiver.messages}")
    print(*(f"  {message['text']}" for message in receiver.messages.values()), sep="\n")


def outage(scene: Scene) -> None:
    """A receiver that is down for a minute gets every event in order. Neither it nor one that hangs delays a job."""
    demo = scene.enter_context(Demo(scene.program, scene.folder, 1))
    down, hanging = Receiver(scene, demo, "down"), Receiver(scene, demo, "hanging")
    hanging.start(delay=20)
    end, jobs = time.monotonic() + 60, 0
    while time.monotonic() < end:
        # A job that waited for either receiver would outlast this limit.
        run(scene.program, "exec", "--on", "h1", "--", "false", env=demo.variables, code=1, seconds=10)
        jobs += 1
        if jobs == 20:
            os.kill(demo.pid("server"), signal.SIGKILL)
            time.sleep(1)
            demo.up()
        time.sleep(0.2)
    listed = demo.run("webhook", "ls")
    expect("cannot reach" in listed and "has not responded within 15 s" in listed, listed)
    down.start()
    until(lambda: [data["job"] for data in down.of("job.failed")], list(range(1, jobs + 1)), "jobs", 60)
    until(lambda: demo.api("GET", "webhooks/down")["state"], "healthy", "state")


def tls(scene: Scene) -> None:
    """An unknown certificate gets nothing until its authority is set."""
    demo = scene.enter_context(Demo(scene.program, scene.folder, 1))
    ca, ca_key, certificate, key = (scene.folder / name for name in ("ca.pem", "ca.key", "site.pem", "site.key"))
    new = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes"]
    run(*new, "-subj", "/CN=authority", "-out", ca, "-keyout", ca_key)
    extensions = ["-addext", "subjectAltName=DNS:localhost", "-addext", "basicConstraints=CA:FALSE"]
    run(*new, "-subj", "/CN=site", "-CA", ca, "-CAkey", ca_key, *extensions, "-out", certificate, "-keyout", key)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    receiver = Receiver(scene, demo, "site", "https")
    receiver.start(context)
    expect("certificate" in fail(demo, "webhook", "test", "site") and not receiver.messages, "it trusts anybody")
    demo.run("webhook", "set", "site", "--ca", ca)
    demo.run("webhook", "test", "site")
    equal(receiver.of("webhook.test"), [{"webhook": "site"}], "the test")


main(kinds, outage, tls)

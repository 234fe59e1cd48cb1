#!/usr/bin/env python3
"""Webhooks, verified by PyPI's standardwebhooks: each event, an outage, a new secret, refusals and TLS."""
# programs: hearsay
# needs: isolated apt:openssl pip:standardwebhooks
# minutes: 3

import email.utils
import http.server
import os
import signal
import ssl
import threading
import time
from typing import Any

from standardwebhooks.webhooks import Webhook, WebhookVerificationError  # type: ignore[import-not-found]

from lib.demo import EXAMPLE, Demo
from lib.harness import Scene, equal, expect, free_port, main, run, until, wait_for

SECRET = "tiger-lily"
GOOD_NEWS = "job.succeeded,batch.succeeded,update.succeeded,backup.succeeded,host.returned"


class Receiver:
    """Verifies requests, and keeps their bodies by message ID. A wrong signature gets the status 400."""

    def __init__(self, scene: Scene, demo: Demo, name: str, *flags: str, scheme: str = "http") -> None:
        self.scene, self.port = scene, free_port()
        self.messages: dict[str, Any] = {}
        self.arrivals: list[float] = []
        # The next requests get these statuses and headers, and are not kept.
        self.failures: list[tuple[int, dict[str, str]]] = []

        url = f"{scheme}://localhost:{self.port}/in"
        self.verifier = Webhook(demo.run("webhook", "add", name, url, *flags).strip())

    def receive(self, body: bytes, headers: dict[str, str]) -> tuple[int, dict[str, str]]:
        """Returns the status and the headers of the response."""
        self.arrivals.append(time.time())
        if self.failures:
            return self.failures.pop(0)

        try:
            self.messages[headers["webhook-id"]] = self.verifier.verify(body, headers)
        except WebhookVerificationError:
            return 400, {}
        return 204, {}

    def start(self, tls: ssl.SSLContext | None = None, delay: float = 0) -> None:
        receiver = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                body = self.rfile.read(int(self.headers["Content-Length"]))
                time.sleep(delay)
                status, headers = receiver.receive(body, dict(self.headers))

                self.send_response(status)
                for name, value in headers.items():
                    self.send_header(name, value)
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
    news = Receiver(scene, demo, "news", "--events", GOOD_NEWS)
    news.start()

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

    # Of all the work above, only the first update has succeeded. The job that restored h1 is a part of the second.
    demo.up()
    until(lambda: sorted(data["host"] for data in news.of("host.returned")), ["h3", "h4"], "returned hosts", 60)
    demo.run("exec", "--on", "h2", "--shell", f"echo {SECRET}")
    demo.run("batch", "run", "--on", "h2", "--count", 3, "--", "true")
    demo.run("server", "backup", scene.folder / "backup.tar.gz", "--data", scene.folder / "demo/server")

    expected = ["update.succeeded", *["host.returned"] * 2, "job.succeeded", "batch.succeeded", "backup.succeeded"]
    until(lambda: [message["type"] for message in list(news.messages.values())], expected, "the good news")
    expect(SECRET not in str(news.messages), f"a secret in {news.messages}")
    expect(all(message["type"] not in GOOD_NEWS for message in receiver.messages.values()), "news by default")
    print(*(f"  {message['text']}" for message in news.messages.values()), sep="\n")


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


def rotation(scene: Scene) -> None:
    """While a secret is replaced, the library accepts a message with the old secret and with the new one."""
    demo = scene.enter_context(Demo(scene.program, scene.folder, 1))
    receiver = Receiver(scene, demo, "site")
    receiver.start()
    old = receiver.verifier
    new = Webhook(demo.run("webhook", "set", "site", "--new-secret", "--keep-old-secret", "1h").strip())
    expect("also signs with its old secret" in demo.run("webhook", "ls"), "the list does not show the old secret")

    for verifier in (old, new):
        receiver.verifier = verifier
        demo.run("webhook", "test", "site")

    demo.run("webhook", "set", "site", "--keep-old-secret", "0s")
    demo.run("webhook", "test", "site")
    receiver.verifier = old
    expect("400" in fail(demo, "webhook", "test", "site"), "the old secret still signs")


def refusals(scene: Scene) -> None:
    """Messages that were set aside are listed, and arrive with a valid signature when they are sent again."""
    demo = scene.enter_context(Demo(scene.program, scene.folder, 1))
    receiver = Receiver(scene, demo, "site")
    receiver.failures = [(422, {}), (413, {}), (400, {})]
    receiver.start()
    for _ in range(4):
        fail(demo, "exec", "--on", "h1", "--", "false")
    until(lambda: [data["job"] for data in receiver.of("job.failed")], [4], "delivered jobs")

    expect("site has set messages aside (3)" in demo.run("webhook", "ls"), "the list does not show them")
    rows = demo.run("webhook", "refused", "site").splitlines()[1:]
    expect("413" in rows[1] and "Job 2 of admin failed" in rows[1], str(rows))
    demo.run("webhook", "discard", "site", rows[1].split()[0])

    receiver.failures = [(422, {})]
    expect("1 of 2 messages were not delivered" in fail(demo, "webhook", "resend", "site", "--all"), "the summary")
    demo.run("webhook", "resend", "site", "--all")
    equal([data["job"] for data in receiver.of("job.failed")], [4, 3, 1], "delivered jobs")
    equal(demo.run("webhook", "refused", "site", "--json"), "", "the remaining messages")


def backoff(scene: Scene) -> None:
    """The standard backoff waits for the date in Retry-After, stops at 410, and loses nothing."""
    demo = scene.enter_context(Demo(scene.program, scene.folder, 1))
    receiver = Receiver(scene, demo, "site", "--backoff", "standard")
    later = int(time.time()) + 12
    receiver.failures = [(503, {"Retry-After": email.utils.formatdate(later, usegmt=True)}), (410, {})]
    receiver.start()

    fail(demo, "exec", "--on", "h1", "--", "false")
    wait_for(lambda: " disabled " in demo.run("webhook", "ls"), "the disabled webhook")
    expect(later <= receiver.arrivals[1] < later + 5, f"attempts at {receiver.arrivals}, for the date {later}")

    fail(demo, "exec", "--on", "h1", "--", "false")
    equal(len(receiver.arrivals), 2, "attempts")
    demo.run("webhook", "resume", "site")
    until(lambda: [data["job"] for data in receiver.of("job.failed")], [1, 2], "delivered jobs")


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
    receiver = Receiver(scene, demo, "site", scheme="https")
    receiver.start(context)
    expect("certificate" in fail(demo, "webhook", "test", "site") and not receiver.messages, "it trusts anybody")
    demo.run("webhook", "set", "site", "--ca", ca)
    demo.run("webhook", "test", "site")
    equal(receiver.of("webhook.test"), [{"webhook": "site"}], "the test")


main(kinds, outage, rotation, refusals, backoff, tls)

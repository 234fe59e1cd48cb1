#!/usr/bin/env -S python3 -B
"""Gives the routes for schedules, secrets, tokens and webhooks to schemathesis, as an admin and as a help desk."""
# programs: hearsay
# needs: pip:schemathesis isolated
# minutes: 2

import os
import signal
import subprocess
from http.server import BaseHTTPRequestHandler

from lib.demo import Demo
from lib.harness import Scene, call, equal, expect, main, serve

CHECKS = "not_a_server_error,status_code_conformance,content_type_conformance,response_schema_conformance"

ROUTES = "^/api/(schedules|secrets|tokens|whoami|webhooks|jobs(/.id.)?$)"

# No webhook is set, so that no generated URL is ever called. The removals would leave later requests without a subject.
SETTINGS = """
[[operations]]
include-name = [
    "POST /api/webhooks",
    "PATCH /api/webhooks/{name}",
    "DELETE /api/webhooks/{name}",
    "DELETE /api/schedules/{name}",
    "DELETE /api/tokens/{id}",
]
enabled = false

[parameters]
"path.name" = "example"
"path.account" = "desk"
"path.id" = 1
"""

JOB = {
    "parameters": {"service": {"choices": ["a", "b"], "default": "a"}, "pin": {"secret": True, "default": "1234"}},
    "stage": [
        {
            "on": "h1",
            "wait": "0s",
            "exec": {"command": ["echo", "{{service}}"], "secret_env": {"PIN": "{{pin}}"}, "secrets": {"A": "example"}},
        }
    ],
}


class Refusing(BaseHTTPRequestHandler):
    """A receiver of webhooks that refuses every message."""

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        self.send_error(422)


def furnished(scene: Scene) -> Demo:
    """Returns a server with a secret, a webhook, a schedule that has run, and an account that may run it."""
    demo = scene.enter_context(Demo(scene.program, scene.folder, 1))
    # The host is this machine, so its agent must be gone before any generated command is submitted.
    os.kill(demo.pid("h1"), signal.SIGKILL)

    demo.api("PUT", "secrets/example", {"value": "correct horse", "clusters": ["*"]})
    demo.api("POST", "accounts", {"name": "desk", "password": "correct horse"})
    demo.api("POST", "schedules", {"name": "example", "job": JOB, "cron": "@yearly", "zone": "UTC", "catch_up": "1h"})
    receiver = f"http://127.0.0.1:{serve(scene, Refusing)}/"
    demo.api("POST", "webhooks", {"name": "example", "url": receiver, "set_aside": True})
    demo.run("schedule", "allow", "example", "desk")
    demo.api("POST", "schedules/example/run", {"values": {"service": "b"}})
    return demo


def fuzz(demo: Demo, name: str, password: str, examples: int) -> None:
    url = f"http://127.0.0.1:{demo.port()}/api"
    token = call("POST", f"{url}/login", {"name": name, "password": password})["token"]
    (demo.folder / "schemathesis.toml").write_text(SETTINGS)

    command = ["schemathesis", "run", f"{url}/openapi.json", "-H", f"authorization: Bearer {token}"]
    command += ["--include-path-regex", ROUTES, "--max-examples", str(examples), "--checks", CHECKS]
    command += ["--phases", "examples,coverage,fuzzing"]
    done = subprocess.run(command, cwd=demo.folder, capture_output=True, text=True)
    print(done.stdout[-1500:])
    expect(done.returncode == 0, f"schemathesis failed:\n{done.stdout[-12000:]}{done.stderr[-2000:]}")

    equal(call("GET", f"{url}/whoami", token=token)["name"], name, "the account afterwards")


def admin(scene: Scene) -> None:
    """an admin's requests get the documented responses"""
    demo = furnished(scene)
    fuzz(demo, "admin", demo.password(), 25)


def help_desk(scene: Scene) -> None:
    """so do those of an account that may only run one schedule, and it starts no other job"""
    demo = furnished(scene)
    fuzz(demo, "desk", "correct horse", 10)
    equal({job.get("schedule") for job in demo.api("GET", "jobs?limit=1000")}, {"example"}, "the origin of all jobs")


main(admin, help_desk)

#!/usr/bin/env -S python3 -B
"""Adds, changes and removes a service in Chromium, and asks the adviser, at 1280 and at 390 pixels.

Runs on a demo of six hosts, with a stand-in for the model.
"""
# programs: hearsay
# needs: apt:chromedriver=chromium-driver apt:redis-cli=redis-tools isolated
# minutes: 4

import http.server
import json
import shutil
from pathlib import Path

from lib.browser import NARROW, WIDE
from lib.control_page import HOSTS, Page, main, proxy
from lib.demo import Demo
from lib.harness import Scene, equal, run, serve
from services.service import write_secrets

STACK = Path(__file__).resolve().parents[2] / "examples/stacks/greeter"
ANSWER = "The <b>greeter</b> on h2 does not respond.\nIts port may be taken: list the listening sockets there."


def model(scene: Scene) -> int:
    """Starts a server that gives one piece of advice, and returns its port."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            request = self.rfile.read(int(self.headers["content-length"]))
            stage = {"on": "h9" if b"And h9?" in request else "h2", "exec": {"command": ["echo", "sockets"]}}
            advice = {"answer": ANSWER, "job": {"name": "look", "stage": [stage]}}
            body = json.dumps({"choices": [{"finish_reason": "stop", "message": {"content": json.dumps(advice)}}]})
            self.send_response(200)
            self.send_header("content-length", str(len(body)))
            self.end_headers()
            self.wfile.write(body.encode())

    return serve(scene, Handler)


def add(page: Page, archive: Path) -> None:
    page.click("Services")
    page.write(stack=archive)
    page.see("greeter 1 is ready for use")
    page.click("New service")
    page.write(name="hello")
    page.click(None, "option[value=greeter]")
    page.write(**{"role-web": "h1,h2", "port": "many"})
    page.click("Preview")
    page.see("the setting port must be an integer")
    page.write(port=28080)
    # The run at the other width has left its data.
    page.click(None, "summary")
    page.click("Set aside", "option")
    page.click("Preview")
    page.see("+PORT=28080")
    page.look("new-service")
    page.click("Install and start")
    page.see("2 healthy")


def change(page: Page, demo: Demo) -> None:
    page.click(None, "summary")
    page.write(soak="1s", greeting="Good <i>day</i>")
    page.click("Preview")
    page.see("+Good &lt;i&gt;day&lt;/i&gt; from h2")
    page.look("diff")
    page.click("Apply")
    page.see("Revert to 1")
    page.write(port=-1)
    page.click("Preview")
    page.click("Apply")
    page.see("rolled back")
    page.look("rolled-back")
    page.click("Overview")
    page.see("rolled back", ".attention")
    page.click(None, ".attention li a")
    page.write(**{"grow-web": "h3"})
    page.click("Add as web")
    page.click("Apply")
    page.see("3 healthy")
    page.click("Revert to 1")
    page.click("Apply")
    page.see("Revert to 2")
    details = [member["detail"] for member in demo.api("GET", "services/demo/hello")["members"]]
    equal(details, [f"Hello from h{number}" for number in (1, 2, 3)], "the greetings")
    page.click("Services")
    page.see("revert")
    page.look("services")
    page.click("hello")
    page.confirm("Stop")
    page.see("3 stopped")
    page.click("Start")
    page.see("3 healthy")
    page.confirm("Remove")
    page.see("There is no service")


def members(page: Page, demo: Demo) -> None:
    def apply(control: str, preview: str, operation: str) -> None:
        page.click(None, control)
        page.see(preview)
        page.click("Apply")
        page.wait_for(lambda: demo.api("GET", "services/demo/cache")["operation"]["kind"] == operation, operation)
        demo.run("service", "follow", "cache")

    secrets = write_secrets(demo.folder, REDIS_PASSWORD="password-of-the-check")
    add = ["cache", "--stack", "redis", "--on", "h1,h2,h3", "--set", "port=16379", "--env-file", secrets]
    demo.run("service", "add", *add, "--soak", "0s")
    page.click("Services")
    page.click("cache")
    page.click(None, "summary")
    page.write(soak="0s")

    # A preview outlasts the reloads that another person's operation causes.
    page.click(None, "[aria-label='Promote h2']")
    page.see("h2 becomes primary")
    demo.run("service", "restart", "cache", "--on", "h3", "--soak", "1s")
    page.see("h2 becomes primary", seconds=5)

    apply("[aria-label='Promote h2']", "h2 becomes primary", "promote")
    page.see("no write was lost")
    page.look("members")
    page.click(None, "[name=old] option[value=h3]")
    page.write(new="h4")
    apply("form:has([name=old]) button", "h4 joins as replica", "replace")
    apply("[aria-label='Restart h4']", "Restarts the members on h4", "restart")
    apply("[aria-label='Keep down h4']", "Stops the members on h4", "stop")
    page.see("kept down")
    page.look("kept-down")
    apply("[aria-label='Start again h4']", "Starts the members on h4", "start")
    apply("[aria-label='Take out h1']", "h1 leaves", "shrink")
    page.write(other="maxclients")
    page.click("Add this setting")
    page.write(**{"conf.maxclients": 77})
    apply("form.run > .line button", "+maxclients 77", "set")
    page.see("Revert to 1")
    page.look("passed-through")
    page.click(None, "[aria-label='Logs of h2']")
    page.see("Ready to accept connections")
    demo.run("service", "rm", "cache")
    for storage in demo.folder.glob("demo/h*/services/cache"):
        shutil.rmtree(storage)


def ask(page: Page, demo: Demo) -> None:
    newest = demo.api("GET", "jobs?limit=1")
    page.click("Ask")
    page.write(question="And h9?")
    page.click(None, "form button")
    page.see("The proposed job was dropped: it fails a dry run")
    page.look("dropped")
    page.write(question="Why is hello down?")
    page.click("Show what is sent")
    page.see("Not sent")
    page.look("request")
    page.click(None, "form button")
    page.see(ANSWER)
    page.look("advice")
    equal(demo.api("GET", "jobs?limit=1"), newest, "the newest job after advice")
    page.confirm("Run on h2")
    page.wait_for(lambda: demo.api("GET", "jobs?limit=1")[0]["id"] > newest[0]["id"], "the job")
    page.see("successful")


def check(scene: Scene, page: Page, files: Path | None) -> None:
    archive = scene.folder / "greeter.tar.gz"
    run("tar", "-czf", archive, "-C", STACK, ".")
    flags = ["--llm", f"http://127.0.0.1:{model(scene)}/v1", "--llm-model", "stand-in"]
    demo = scene.enter_context(Demo(scene.program, scene.folder, HOSTS, *flags))
    port = proxy(scene, demo.port(), files) if files else demo.port()
    for width in (WIDE, NARROW):
        page.log_in(port, width, "admin", demo.password())
        add(page, archive)
        change(page, demo)
        members(page, demo)
        ask(page, demo)


if __name__ == "__main__":
    main(__doc__, check)

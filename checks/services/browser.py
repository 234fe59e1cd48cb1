#!/usr/bin/env -S python3 -B
"""Adds, changes and removes a service in Chromium, and asks the adviser, at 1280 and at 390 pixels.

Runs on a demo of six hosts, with a stand-in for the model. Needs Debian's packages chromium and chromium-driver.
"""
# programs: hearsay
# needs: apt:chromedriver=chromium-driver
# minutes: 2

import argparse
import contextlib
import http.server
import json
import subprocess
import threading
from pathlib import Path

from lib.browser import Demo, Failure, Page, expect, main, proxy, until

STACK = Path(__file__).resolve().parents[2] / "examples/stacks/greeter"
ANSWER = "The <b>greeter</b> on h2 does not respond.\nIts port may be taken: list the listening sockets there."


def model(stack: contextlib.ExitStack) -> int:
    """Starts a server that gives one piece of advice, and returns its port."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            self.rfile.read(int(self.headers["content-length"]))
            stage = {"on": "h2", "exec": {"command": ["echo", "sockets"]}}
            advice = {"answer": ANSWER, "job": {"name": "look", "stage": [stage]}}
            body = json.dumps({"choices": [{"finish_reason": "stop", "message": {"content": json.dumps(advice)}}]})
            self.send_response(200)
            self.send_header("content-length", str(len(body)))
            self.end_headers()
            self.wfile.write(body.encode())

        def log_message(self, *_: object) -> None:
            pass

    server = stack.enter_context(http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler))
    threading.Thread(target=server.serve_forever, daemon=True).start()
    stack.callback(server.shutdown)
    return server.server_port


def confirm(page: Page, button: str) -> None:
    page.click(button)
    page.order("/alert/accept", {})


def add(page: Page, archive: Path) -> None:
    page.click("Services")
    page.write(stack=archive)
    page.see("greeter 1 is ready for use")
    page.click("New service")
    page.write(name="hello")
    page.order(page.find("option[value=greeter]") + "/click", {})
    page.write(**{"role-web": "h1,h2", "port": "many"})
    page.click("Preview")
    page.see("the setting port must be an integer")
    page.write(port=28080)
    page.click("Preview")
    page.see("+PORT=28080")
    page.look("new-service")
    page.click("Install and start")
    page.see("2 healthy")


def change(page: Page, demo: Demo) -> None:
    page.order(page.find("summary") + "/click", {})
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
    page.write(**{"grow-web": "h3"})
    page.click("Add as web")
    page.click("Apply")
    page.see("3 healthy")
    page.click("Revert to 1")
    page.click("Apply")
    page.see("Revert to 2")
    details = [member["detail"] for member in demo.api("GET", "services/demo/hello")["members"]]
    expect("the greetings", details, [f"Hello from h{number}" for number in (1, 2, 3)])
    page.click("Services")
    page.see("revert")
    page.look("services")
    page.click("hello")
    confirm(page, "Stop")
    page.see("3 stopped")
    page.click("Start")
    page.see("3 healthy")
    confirm(page, "Remove")
    page.see("There is no service")


def ask(page: Page, demo: Demo) -> None:
    newest = demo.api("GET", "jobs?limit=1")
    page.click("Ask")
    page.write(question="Why is hello down?")
    page.click("Show what is sent")
    page.see("Not sent")
    page.look("request")
    page.order(page.find("form button") + "/click", {})
    page.see(ANSWER)
    page.look("advice")
    expect("the newest job after advice", demo.api("GET", "jobs?limit=1"), newest)
    confirm(page, "Run on h2")
    until("the job", lambda: demo.api("GET", "jobs?limit=1")[0]["id"] > newest[0]["id"])
    page.see("successful")


def check(arguments: argparse.Namespace, work: Path, stack: contextlib.ExitStack) -> None:
    archive = work / "greeter.tar.gz"
    subprocess.run(["tar", "-czf", archive, "-C", STACK, "."], check=True)
    demo = Demo(arguments.program.resolve(), work)
    stack.callback(demo.command, "down")
    demo.up("--llm", f"http://127.0.0.1:{model(stack)}/v1", "--llm-model", "stand-in")
    page = Page(work, arguments.screenshots, stack)
    port = proxy(demo.port, arguments.files, stack) if arguments.files else demo.port
    try:
        for width in (1280, 390):
            page.log_in(port, width, "admin", demo.password)
            add(page, archive)
            change(page, demo)
            ask(page, demo)
    except Failure as failure:
        errors = page.order("/se/log", {"type": "browser"})
        raise Failure(f"{failure}\nThe page:\n{page.text()}\nIts errors: {errors}") from None


if __name__ == "__main__":
    main(__doc__, check)

"""A demo, a proxy and a session of Chromium, for the checks of the web UI."""

import argparse
import base64
import contextlib
import http.client
import http.server
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import threading
import time
import urllib.error
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any, TypeVar

T = TypeVar("T")

PATIENCE = 180
BODY_MAX = 1 << 20

# Ctrl-A. WebDriver's "clear" sends no input event, so the page would put the old text back.
SELECT_ALL = "\ue009a\ue000"

CONTROL = """return [...document.querySelectorAll("a, button")]
    .find((it) => it.innerText.trim() === arguments[0] && !it.matches(":disabled"))"""


class Failure(Exception):
    """The page did not do what it should."""


def until(what: str, probe: Callable[[], T | None]) -> T:
    deadline = time.monotonic() + PATIENCE
    while not (value := probe()):
        if time.monotonic() > deadline:
            raise Failure(f"waited in vain for {what}")
        time.sleep(0.2)
    return value


def expect(what: str, found: object, wanted: object) -> None:
    if found != wanted:
        raise Failure(f"{what}: {found!r}, and not {wanted!r}")


def call(method: str, url: str, body: object = None, token: str = "") -> Any:
    data = None if body is None else json.dumps(body).encode()
    headers = {"Content-Type": "application/json", "Authorization": f"Bearer {token}"}
    request = urllib.request.Request(url, data, headers, method=method)
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=PATIENCE) as response:
            return json.load(response)
    except urllib.error.HTTPError as error:
        raise Failure(f"{method} {url}: {error.read().decode()[:500]}") from None


class Demo:
    """A server and six hosts."""

    def __init__(self, program: Path, work: Path) -> None:
        self.program, self.work = program, work

    def command(self, *arguments: str) -> None:
        environment = {**os.environ, "HEARSAY_LOGIN": str(self.work / "login.toml")}
        subprocess.run([self.program, "demo", *arguments], env=environment, check=True, stdout=subprocess.DEVNULL)

    def up(self, *flags: str) -> None:
        self.command("up", "6", *(["--", *flags] if flags else []))
        self.port = int((self.work / "demo/ports").read_text().split()[0])
        self.password = (self.work / "demo/server/first-password").read_text().strip()
        self.token = ""
        self.token = self.api("POST", "login", {"name": "admin", "password": self.password})["token"]

    def api(self, method: str, path: str, body: object = None) -> Any:
        return call(method, f"http://127.0.0.1:{self.port}/api/{path}", body, self.token)


def proxy(port: int, files: Path | None, stack: contextlib.ExitStack) -> int:
    """Starts a proxy with a limit for bodies, and returns its port. It serves `files` in place of the server's."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def handle(self) -> None:
            # The browser or the server may go away in the middle of a request.
            with contextlib.suppress(OSError, http.client.HTTPException):
                super().handle()

        def relay(self) -> None:
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            if len(body) > BODY_MAX:
                return self.send_error(413)
            with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port)) as server:
                try:
                    server.request(self.command, self.path, body, dict(self.headers.items()))
                    response = server.getresponse()
                except OSError:
                    return self.send_error(502)
                self.answer(response)

        def answer(self, response: http.client.HTTPResponse) -> None:
            file = files / (Path(self.path).name or "index.html") if files and "/api/" not in self.path else None
            content = file.read_bytes() if file and file.is_file() else None
            headers = dict(response.getheaders())
            if content is not None and response.status != 200:
                headers = {"content-type": "text/css" if self.path.endswith(".css") else "text/javascript"}
            self.send_response_only(response.status if content is None else 200)
            for name in headers.keys() - {"content-length", "transfer-encoding", "connection"}:
                self.send_header(name, headers[name])
            self.end_headers()
            for piece in iter(response.read1, b"") if content is None else [content]:
                self.wfile.write(piece)

        def log_message(self, *_: object) -> None:
            pass

        do_GET = do_POST = do_PUT = relay

    class Server(http.server.ThreadingHTTPServer):
        request_queue_size = 64

    server = stack.enter_context(Server(("127.0.0.1", 0), Handler))
    threading.Thread(target=server.serve_forever, daemon=True).start()
    stack.callback(server.shutdown)
    return server.server_port


class Page:
    """A session of chromedriver."""

    def __init__(self, work: Path, screenshots: Path | None, stack: contextlib.ExitStack) -> None:
        self.screenshots, self.width, log = screenshots, 0, work / "chromedriver.log"
        driver = stack.enter_context(subprocess.Popen(["chromedriver", "--port=0"], stdout=log.open("wb")))
        stack.callback(driver.terminate)
        port = until("chromedriver", lambda: re.search(r"successfully on port (\d+)", log.read_text()))[1]
        flags = ["--headless", "--no-sandbox", "--disable-gpu", "--disable-background-networking"]
        flags += ["--disable-component-update", "--hide-scrollbars", f"--user-data-dir={work / 'profile'}"]
        wanted = {"goog:chromeOptions": {"args": flags}, "goog:loggingPrefs": {"browser": "SEVERE"}}
        self.url = f"http://127.0.0.1:{port}/session"
        self.url += "/" + self.order("", {"capabilities": {"alwaysMatch": wanted}})["sessionId"]
        stack.callback(call, "DELETE", self.url)

    def order(self, path: str, body: object) -> Any:
        return call("POST", self.url + path, body)["value"]

    def run(self, script: str, *arguments: object) -> Any:
        return self.order("/execute/sync", {"script": script, "args": arguments})

    def devtools(self, command: str, **parameters: object) -> Any:
        return self.order("/goog/cdp/execute", {"cmd": command, "params": parameters})

    def log_in(self, port: int, width: int, name: str, password: str) -> None:
        self.width = width
        self.devtools("Emulation.setDeviceMetricsOverride", width=width, height=844, deviceScaleFactor=1, mobile=False)
        self.order("/url", {"url": f"http://127.0.0.1:{port}/"})
        self.run("sessionStorage.clear()")
        self.order("/refresh", {})
        self.write(name=name, password=password)
        self.click("Log in")
        self.see("6 hosts")

    def text(self) -> str:
        return str(self.run("return document.body.innerText"))

    def see(self, text: str) -> None:
        until(repr(text), lambda: text in self.text())

    def element(self, script: str, argument: str) -> str:
        return "/element/" + str(next(iter(until(repr(argument), lambda: self.run(script, argument)).values())))

    def find(self, selector: str) -> str:
        return self.element("return document.querySelector(arguments[0])", selector)

    def click(self, text: str) -> None:
        self.order(self.element(CONTROL, text) + "/click", {})

    def write(self, **fields: object) -> None:
        for name, value in fields.items():
            keys = str(value) if isinstance(value, Path) else f"{SELECT_ALL}{value}"
            self.order(self.find(f"[name={name}]") + "/value", {"text": keys})

    def throttle(self, upload_rate: int) -> None:
        """Limits the bytes per second. -1 ends the limit."""
        self.devtools("Network.enable")
        rates = {"uploadThroughput": upload_rate, "downloadThroughput": -1}
        self.devtools("Network.emulateNetworkConditions", offline=False, latency=0, **rates)

    def look(self, name: str) -> None:
        """Checks that the page fits its window and has no error of a script, and saves a screenshot."""
        width, height = self.run("const it = document.documentElement; return [it.scrollWidth, it.scrollHeight]")
        if self.screenshots:
            clip = {"x": 0, "y": 0, "width": width, "height": height, "scale": 1}
            image = self.devtools("Page.captureScreenshot", clip=clip, captureBeyondViewport=True)["data"]
            (self.screenshots / f"{name}-{self.width}.png").write_bytes(base64.b64decode(image))
        expect(f"the width of {name}", width, self.width)
        errors = [error for error in self.order("/se/log", {"type": "browser"}) if error["source"] != "network"]
        expect("errors in the browser", errors, [])
        print(f"{self.width} px: {name}", flush=True)


def main(description: str, check: Callable[[argparse.Namespace, Path, contextlib.ExitStack], None]) -> None:
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("program", type=Path, help="the hearsay program")
    parser.add_argument("--screenshots", type=Path, metavar="FOLDER", help="an existing folder for PNG files")
    parser.add_argument("--files", type=Path, metavar="FOLDER", help="use these files of the page, without a build")
    arguments = parser.parse_args()
    if not shutil.which("chromedriver"):
        sys.exit("browser.py: chromedriver is missing. On Debian: apt-get install chromium chromium-driver")
    try:
        with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as work, contextlib.ExitStack() as stack:
            check(arguments, Path(work), stack)
    except (Failure, OSError, subprocess.CalledProcessError) as failure:
        sys.exit(f"browser.py: {failure}")

"""The web UI of a demo with six hosts, for its checks."""

import argparse
import contextlib
import http.client
import http.server
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from lib.browser import CONTROLS, Browser
from lib.harness import Failure, Scene, call, run_checks, serve

HOSTS = 6
BODY_MAX = 1 << 20


class Page(Browser):
    def is_harmless(self, error: Any) -> bool:
        # The checks send wrong input, and kill the server.
        return bool(error["source"] == "network")

    def click(self, text: str | None, selector: str = CONTROLS) -> None:
        # In a narrow window, the menu must be unfolded first.
        control = self.find(selector, text)
        if self.run("return !!arguments[0].closest('header') && !arguments[0].checkVisibility()", control):
            super().click("Menu")
        super().click(text, selector)

    def question(self) -> str | None:
        """Returns the text of the open dialog, if there is one."""
        try:
            return str(call("GET", f"{self.url}/alert/text")["value"])
        except Failure:
            return None

    def confirm(self, text: str | None, selector: str = CONTROLS) -> None:
        """Clicks on a control, and answers its question with yes."""
        self.click(text, selector)
        self.wait_for(self.question, "a question")
        self.order("/alert/accept", {})

    def decline(self, text: str | None, selector: str = CONTROLS) -> str:
        """Clicks on a control, answers its question with no, and returns the question."""
        self.click(text, selector)
        question = str(self.wait_for(self.question, "a question"))
        self.order("/alert/dismiss", {})
        return question

    def double_click(self, text: str, pause: float) -> None:
        """Clicks twice on one spot, whatever is there after the pause."""
        box = self.run("return arguments[0].getBoundingClientRect()", self.reach(CONTROLS, text))
        spot = {"x": box["x"] + box["width"] / 2, "y": box["y"] + box["height"] / 2, "button": "left"}
        for count in (1, 2):
            for kind in ("mousePressed", "mouseReleased"):
                self.devtools("Input.dispatchMouseEvent", type=kind, clickCount=count, **spot)
            time.sleep(pause)

    def value(self, name: str) -> str:
        return str(self.run("return arguments[0].value", self.find(f'[name="{name}"]')))

    def log_in(self, port: int, width: int, name: str, password: str, hosts: int = HOSTS) -> None:
        """Waits for the first page, which shows `hosts`. With 0, it is that of an account without a role."""
        self.resize(width)
        self.open(f"http://127.0.0.1:{port}/")
        self.run("sessionStorage.clear()")
        self.order("/refresh", {})
        self.write(name=name, password=password)
        self.click("Log in")
        self.see(f"{hosts} hosts" if hosts else "Saved jobs", "main")


def proxy(scene: Scene, port: int, files: Path | None) -> int:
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
            # `getheader` joins the values of a repeated header.
            headers = {name: response.getheader(name, "") for name in response.headers}
            if content is not None and response.status != 200:
                headers = {"content-type": "text/css" if self.path.endswith(".css") else "text/javascript"}
            self.send_response_only(response.status if content is None else 200)
            for name in headers.keys() - {"content-length", "transfer-encoding", "connection"}:
                self.send_header(name, headers[name])
            self.end_headers()
            for piece in iter(response.read1, b"") if content is None else [content]:
                self.wfile.write(piece)

        do_GET = do_POST = do_PUT = do_PATCH = do_DELETE = relay

    return serve(scene, Handler)


def main(description: str, check: Callable[[Scene, Page, Path | None], None]) -> None:
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("program", type=Path, help="the hearsay program")
    parser.add_argument("--screenshots", type=Path, metavar="FOLDER", help="a folder for a picture of each step")
    parser.add_argument("--files", type=Path, metavar="FOLDER", help="use these files of the page, without a build")
    arguments = parser.parse_args()

    def page(scene: Scene) -> None:
        """the web UI works at both widths"""
        check(scene, Page(scene, screenshots=arguments.screenshots), arguments.files)

    run_checks(arguments.program, [page])

#!/usr/bin/env -S python3 -B
"""Uploads, previews and starts updates in Chromium, and watches rollbacks, at 1280 and at 390 pixels.

Runs on a demo of six hosts. The narrow run goes through a proxy that refuses bodies above 1 MB, as nginx does by
default. Needs Debian's packages chromium and chromium-driver.
"""
# programs: hearsay
# needs: apt:chromedriver=chromium-driver
# minutes: 2

import argparse
import contextlib
import hashlib
import os
import random
import re
import signal
import subprocess
from pathlib import Path

from lib import browser as webdriver
from lib.browser import CONTROL, Failure, Page, expect, main, proxy, until

PACK = Path(__file__).resolve().parents[2] / "docs/control/example/pack.sh"


class Demo(webdriver.Demo):
    """A demo with the example service."""

    def received(self, digest: str) -> int:
        try:
            return int(self.api("GET", f"artifacts/{digest}")["received"])
        except Failure:
            return 0

    def kill_server(self) -> None:
        os.kill(int((self.work / "demo/server/lock").read_text()), signal.SIGKILL)

    def pack(self, version: str, bad_host: str = "", ballast: int = 0) -> Path:
        """Returns an archive of the example service, with so many random bytes in a further file."""
        file = self.work / f"web-{version}.tar"
        subprocess.run([PACK, version, f"{file}.gz", bad_host], check=True)
        subprocess.run(["gzip", "--decompress", "--force", f"{file}.gz"], check=True)
        (self.work / "ballast").write_bytes(random.randbytes(ballast))
        subprocess.run(["tar", "--append", "--file", file, "--directory", self.work, "ballast"], check=True)
        return file


def fill(page: Page, version: str, archive: Path, **more: object) -> None:
    page.click("Updates")
    page.click("New update")
    page.write(name="web", version=version, artifact=archive, on="all", parallel=2, ready="3s", soak="1s", **more)


def install(page: Page, demo: Demo, version: str) -> None:
    """Uploads with an interruption, corrects a field, and starts with a double click."""
    archive = demo.pack(version, ballast=4_000_000)
    digest, before = hashlib.sha256(archive.read_bytes()).hexdigest(), len(demo.api("GET", "updates"))
    fill(page, version, archive, every="often")
    page.look("form")
    page.throttle(300_000)
    page.click("Preview")
    until("a part at the server", lambda: demo.received(digest) > 500_000)
    page.see(" of 4.0 MB")
    page.look("upload")
    page.click("Stop")
    page.see("The upload is stopped.")
    expect("the upload is incomplete", demo.received(digest) < archive.stat().st_size, True)
    page.throttle(-1)
    page.run("performance.clearResourceTimings()")
    page.click("Preview")
    page.find("[name=every][aria-invalid=true]")
    requests = page.run("return performance.getEntriesByType('resource').map((it) => it.name)")
    expect("the upload resumes", [url for url in requests if "?offset=" in url][0].count("offset=0&"), 0)
    page.look("invalid")
    page.write(every="1m")
    page.click("Preview")
    page.see(f"web {version} on 6 hosts")
    page.see(digest)
    page.run("const start = document.querySelector('.preview .line button'); start.click(); start.click()")
    page.see("The new version is on 6 hosts.")
    expect("the number of updates", len(demo.api("GET", "updates")), before + 1)


def fail_and_roll_back(page: Page, demo: Demo, old: str, version: str) -> None:
    """Watches an update that fails on h4, while the server restarts."""
    fill(page, version, demo.pack(version, "h4"))
    page.click("Preview")
    page.see(f"{old} on all of them")
    page.look("preview")
    page.click("Start")
    page.find("main .state.RUNNING")
    page.look("running")
    demo.kill_server()
    page.see("The server does not answer.")
    demo.up()
    until("the rollback", lambda: re.search("rolling back|rolled back", page.text()))
    page.look("rolling-back")
    page.see("All changed hosts are restored.")
    expect("the first host", page.run("return document.querySelector('.members td').innerText"), "h4")
    expect("a button", page.run(CONTROL, "Roll back") or page.run(CONTROL, "Cancel"), None)
    page.look("rolled-back")
    page.click("Logs")
    for text in ["Logs of h4", f"prepare web {version}", f"install web {version}", f"roll back web {version}"]:
        page.see(text)
    until("the output", lambda: page.run("return document.querySelector('.log pre')?.innerText"))
    page.look("logs")
    page.click("prepare 6/6")
    page.see(f"verify web {version}")
    expect("the internal command, or Retry", re.findall("/proc/self|Retry", page.text()), [])
    page.look("job")
    page.click("Updates")
    page.see(f"{old} on 6 hosts")
    page.look("list")
    page.click("Show each host")
    page.see("6 healthy")
    page.look("health")


def roll_back_by_hand(page: Page, demo: Demo, version: str, old: str) -> None:
    """Only an operator is offered the rollback, which must be confirmed."""
    demo.api("POST", "accounts", {"name": "viewer", "password": demo.password, "roles": {"*": "viewer"}})
    port = int(page.run("return location.port"))
    for name in ["viewer", "admin"]:
        page.log_in(port, page.width, name, demo.password)
        page.click("Updates")
        page.click(f"web {version}")
        page.see("The new version is on 6 hosts.")
        if name == "viewer":
            expect("a viewer's button", page.run(CONTROL, "Roll back"), None)
    for answer in ["dismiss", "accept"]:
        page.click("Roll back")
        page.order(f"/alert/{answer}", {})
    page.see("6 restored")
    page.click("History")
    page.see("requested by admin")
    until("the old version", lambda: [row["version"] for row in demo.api("GET", "components")] == [old] * 6)


def check(arguments: argparse.Namespace, work: Path, stack: contextlib.ExitStack) -> None:
    demo = Demo(arguments.program.resolve(), work)
    stack.callback(demo.command, "down")
    demo.up()
    page, proxied = Page(work, arguments.screenshots, stack), proxy(demo.port, arguments.files, stack)
    try:
        for width, port, good, bad in [
            (1280, proxied if arguments.files else demo.port, "1.0", "2.0"),
            (390, proxied, "3.0", "4.0"),
        ]:
            page.log_in(port, width, "admin", demo.password)
            install(page, demo, good)
            fail_and_roll_back(page, demo, good, bad)
        roll_back_by_hand(page, demo, "3.0", "1.0")
    except Failure as failure:
        errors = page.order("/se/log", {"type": "browser"})
        raise Failure(f"{failure}\nThe page:\n{page.text()}\nIts errors: {errors}") from None


if __name__ == "__main__":
    main(__doc__, check)

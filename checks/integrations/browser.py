#!/usr/bin/env -S python3 -B
"""The health of the sources of jobs in Chromium, at 1280 and at 390 pixels."""
# programs: hearsay
# needs: apt:chromedriver=chromium-driver isolated
# minutes: 1

import socket
from pathlib import Path

from lib.browser import NARROW, WIDE
from lib.control_page import HOSTS, Page, main, proxy
from lib.demo import Demo
from lib.harness import Scene


def check(scene: Scene, page: Page, files: Path | None) -> None:
    # It does not listen, so it refuses connections.
    closed = scene.enter_context(socket.socket())
    closed.bind(("127.0.0.1", 0))
    address, drop = f"127.0.0.1:{closed.getsockname()[1]}", scene.folder / "drop"
    flags = ["--drop", str(drop), "--kafka", f"kafka://{address}", "--redis", f"redis://{address}"]
    flags += [f"--{source}-account=admin" for source in ("drop", "kafka", "redis")]
    demo = scene.enter_context(Demo(scene.program, scene.folder, HOSTS, *flags))
    port = proxy(scene, demo.port(), files) if files else demo.port()
    for width in (WIDE, NARROW):
        page.log_in(port, width, "admin", demo.password())
        page.open(f"http://127.0.0.1:{port}/#/jobs")
        for text in ("healthy", "failing for", f"cannot use Kafka at {address}", f"in Redis at {address}"):
            page.see(text, ".sources")
        page.look("sources")
    (drop / "in").rmdir()
    page.see("cannot use the drop folder", ".sources")


if __name__ == "__main__":
    main(__doc__, check)

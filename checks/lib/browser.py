"""A session of Chromium. With CHECK_PICTURES=FOLDER it saves the pictures of the manual."""

import base64
import os
import shutil
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from lib.harness import Failure, Scene, call, equal, expect, wait_for

WIDE, NARROW, HEIGHT, HEIGHT_MAX = 1280, 390, 844, 4000

# Ctrl-A. WebDriver's "clear" sends no input event, so the page would put the old text back.
SELECT_ALL = "\ue009a\ue000"

CONTROLS = "a, button"
FIND = """const [selector, text] = arguments
    const hasText = it => text === null || [it.innerText, it.textContent].some(own => own?.trim() === text)
    return [...document.querySelectorAll(selector)].find(it => !it.matches(':disabled, [inert] *') && hasText(it))"""


class Browser:
    """Waits `patience` seconds for what it looks for. The folder `screenshots` gets a picture from each `look`."""

    def __init__(self, scene: Scene, patience: float = 180, screenshots: Path | None = None) -> None:
        expect(shutil.which("chromedriver"), "chromedriver is missing. On Debian: apt-get install chromium-driver")
        self.patience, self.screenshots = patience, screenshots
        # Chromium is killed with its driver, so its temporary files must end with the scene.
        driver = scene.background("chromedriver", "chromedriver", "--port=0", env={"TMPDIR": str(scene.folder)})
        port = driver.logged(r"successfully on port (\d+)")
        flags = ["--headless", "--no-sandbox", "--disable-gpu", "--disable-background-networking"]
        flags += ["--disable-component-update", "--hide-scrollbars", f"--user-data-dir={scene.folder / 'profile'}"]
        wanted = {"goog:chromeOptions": {"args": flags}, "goog:loggingPrefs": {"browser": "SEVERE"}}
        self.url = f"http://127.0.0.1:{port}/session"
        self.url += "/" + self.order("", {"capabilities": {"alwaysMatch": wanted}})["sessionId"]
        self.resize(WIDE)

    def order(self, path: str, body: object) -> Any:
        return call("POST", self.url + path, body)["value"]

    def run(self, script: str, *arguments: object) -> Any:
        return self.order("/execute/sync", {"script": script, "args": arguments})

    def devtools(self, command: str, **parameters: object) -> Any:
        return self.order("/goog/cdp/execute", {"cmd": command, "params": parameters})

    def resize(self, width: int, height: int = HEIGHT) -> None:
        self.width = width
        size = {"width": width, "height": height}
        self.devtools("Emulation.setDeviceMetricsOverride", **size, deviceScaleFactor=1, mobile=False)

    def open(self, url: str) -> None:
        self.order("/url", {"url": url})

    def texts(self, selector: str) -> list[str]:
        return list(self.run("return [...document.querySelectorAll(arguments[0])].map(it => it.innerText)", selector))

    def text(self, selector: str = "body") -> str:
        return "\n".join(self.texts(selector))

    def errors(self) -> Any:
        """Returns the errors in the console since the last call."""
        return self.order("/se/log", {"type": "browser"})

    def wait_for(self, get: Callable[[], object], what: str, seconds: float = 0) -> Any:
        try:
            return wait_for(get, what, seconds or self.patience)
        except Failure as failure:
            raise Failure(f"{failure}\nThe page:\n{self.text():.3000}\nIts errors: {self.errors()!r:.1000}") from None

    def see(self, text: str, selector: str = "body", seconds: float = 0) -> None:
        self.wait_for(lambda: text in self.text(selector), f"{text!r} in {selector}", seconds)

    def control(self, text: str) -> Any:
        """Returns an enabled link or button, or None."""
        return self.run(FIND, CONTROLS, text)

    def find(self, selector: str, text: str | None = None) -> Any:
        return self.wait_for(lambda: self.run(FIND, selector, text), f"{selector} {text or ''}")

    def reach(self, selector: str, text: str | None = None) -> Any:
        element = self.find(selector, text)
        self.run("arguments[0].scrollIntoView({ block: 'center' })", element)
        return element

    def act(self, element: Any, action: str, body: object) -> None:
        self.order(f"/element/{next(iter(element.values()))}/{action}", body)

    def click(self, text: str | None, selector: str = CONTROLS) -> None:
        self.act(self.reach(selector, text), "click", {})

    def write(self, **fields: object) -> None:
        """Replaces the text of each field with this name. A path chooses a file."""
        for name, value in fields.items():
            keys = str(value) if isinstance(value, Path) else f"{SELECT_ALL}{value}"
            self.act(self.reach(f'[name="{name}"]'), "value", {"text": keys})

    def save(self, file: Path, height: int = 0) -> None:
        """Saves a picture of the whole page, or of its top."""
        self.resize(self.width, height or min(HEIGHT_MAX, self.run("return document.documentElement.scrollHeight")))
        # Switches slide for 150 ms.
        time.sleep(0.3)
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(base64.b64decode(self.devtools("Page.captureScreenshot")["data"]))
        self.resize(self.width)

    def picture(self, name: str, height: int = 0) -> None:
        """Saves a picture for the manual, if one is wanted."""
        if (folder := os.environ.get("CHECK_PICTURES")) and self.width == WIDE:
            self.save(Path(folder) / f"{name}.png", height)

    def is_harmless(self, error: Any) -> bool:
        return False

    def look(self, name: str) -> None:
        """Checks that the page fits its window, and that the console has no error."""
        if self.screenshots:
            self.save(self.screenshots / f"{name}-{self.width}.png")
        equal(self.run("return document.documentElement.scrollWidth"), self.width, f"the width of {name}")
        errors = [error["message"] for error in self.errors() if not self.is_harmless(error)]
        equal(errors, [], f"errors in the console at {name}")
        print(f"{self.width} px: {name}", flush=True)

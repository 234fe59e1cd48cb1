#!/usr/bin/env -S python3 -B
"""Uses the web UI of a demo in Chromium, at 390 and at 1280 pixels, and saves a picture of each step.

usage: browser.py PROGRAM PICTURES_DIR

Needs Debian's packages chromium and chromium-driver.
"""
# programs: hearsay-home
# needs: apt:chromedriver=chromium-driver isolated
# minutes: 2

import base64
import contextlib
import http.client
import json
import re
import shutil
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any
from urllib.parse import quote

from home import scene as harness
from home.scene import DAY, Failure, Module, Scene, add_past, equal, expect, free_port, is_listening, until
from provider.roles import Single, add_home

LAMP, LIGHT = "demo-lamp", "light.light"
HOSTILE_NAME = '<img src=x onerror="window.pwned=1">{{ 6*7 }}' + "W" * 200
HOSTILE_IDS = ["__proto__", "a/b?c#d%e", "x" * 255]

# Ctrl-A. WebDriver's "clear" sends no input event, so the page would put the old text back.
SELECT_ALL = "\ue009a\ue000"

FIND = """const [selector, text] = arguments
    return [...document.querySelectorAll(selector)]
        .find(it => !it.matches(':disabled') && (text === null || it.textContent.trim() === text))"""

# The label of a checkbox is its target.
SMALL_TARGETS = """return [...document.querySelectorAll('a, button, input, select')]
    .map(it => it.type === 'checkbox' ? it.labels[0] : it)
    .filter(it => it.offsetParent && Math.min(it.offsetWidth, it.offsetHeight) < 44).map(it => it.outerHTML)"""

UNLABELLED = """return [...document.querySelectorAll('a, button, input, select, textarea')]
    .filter(it => !it.ariaLabel && !it.labels?.length && !(it.matches('a, button') && it.innerText.trim()))
    .map(it => it.outerHTML)"""

# The phone's clock is an hour behind, and the origin has no TLS.
HANDICAPS = """const realNow = Date.now
    Date.now = () => realNow() - 3_600_000
    delete Crypto.prototype.randomUUID"""


class Browser:
    """A session of chromedriver."""

    def __init__(self, scene: Scene, width: int, pictures: Path) -> None:
        self.width, self.pictures, self.port = width, pictures, free_port()
        scene.spawn("chromedriver", "chromedriver", f"--port={self.port}")
        until(lambda: is_listening(self.port), True, "chromedriver listens")
        flags = ["--headless", "--no-sandbox", "--disable-gpu", "--disable-background-networking", "--hide-scrollbars"]
        flags += ["--disable-component-update", f"--user-data-dir={scene.folder / 'profile'}"]
        wanted = {"goog:chromeOptions": {"args": flags}, "goog:loggingPrefs": {"browser": "SEVERE"}}
        self.session = "/session"
        self.session += "/" + self.order("", {"capabilities": {"alwaysMatch": wanted}})["sessionId"]
        scene.callback(self.order, "", None, "DELETE")
        self.resize(844)
        self.devtools("Page.addScriptToEvaluateOnNewDocument", source=HANDICAPS)

    def order(self, path: str, body: object, method: str = "POST") -> Any:
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=180)) as connection:
            connection.request(method, self.session + path, None if body is None else json.dumps(body))
            response = connection.getresponse()
            value = json.load(response)["value"]
        expect(response.status == 200, f"WebDriver {path}: {value!r:.400}")
        return value

    def run(self, script: str, *arguments: object) -> Any:
        return self.order("/execute/sync", {"script": script, "args": arguments})

    def devtools(self, command: str, **parameters: object) -> Any:
        return self.order("/goog/cdp/execute", {"cmd": command, "params": parameters})

    def resize(self, height: int) -> None:
        size = {"width": self.width, "height": height}
        self.devtools("Emulation.setDeviceMetricsOverride", **size, deviceScaleFactor=1, mobile=False)

    def use_colours(self, scheme: str) -> None:
        self.devtools("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": scheme}])

    def open(self, url: str) -> None:
        self.order("/url", {"url": url})

    def texts(self, selector: str) -> list[str]:
        return list(self.run("return [...document.querySelectorAll(arguments[0])].map(it => it.innerText)", selector))

    def see(self, text: str, selector: str = "body", seconds: float = 30) -> None:
        try:
            until(lambda: text in "\n".join(self.texts(selector)), True, text, seconds)
        except Failure:
            found = self.texts(selector) or self.texts("body")
            raise Failure(f"{selector} lacks {text!r}: {found!r:.1000}; console: {self.log()!r:.1000}") from None

    def log(self) -> Any:
        """Returns the errors in the console since the last call."""
        return self.order("/se/log", {"type": "browser"})

    def find(self, selector: str, text: str | None = None) -> Any:
        until(lambda: bool(self.run(FIND, selector, text)), True, f"the page has {selector} {text or ''}")
        return self.run(FIND, selector, text)

    def act(self, element: Any, action: str, body: object) -> None:
        self.run("arguments[0].scrollIntoView({ block: 'center' })", element)
        self.order(f"/element/{next(iter(element.values()))}/{action}", body)

    def click(self, text: str | None, selector: str = "a, button") -> None:
        self.act(self.find(selector, text), "click", {})

    def write(self, name: str, text: str) -> None:
        self.act(self.find(f"[name={name}]"), "value", {"text": SELECT_ALL + text})

    def choose(self, name: str, value: str) -> None:
        self.click(None, f'[name={name}] option[value="{value}"]')

    def touch(self, selector: str) -> None:
        """Taps the middle of an element with a finger."""
        element = self.find(selector)
        self.run("arguments[0].scrollIntoView({ block: 'center' })", element)
        steps = [{"type": "pointerMove", "origin": element, "x": 0, "y": 0}]
        steps += [{"type": kind, "button": 0} for kind in ("pointerDown", "pointerUp")]
        finger = {"type": "pointer", "id": "finger", "parameters": {"pointerType": "touch"}, "actions": steps}
        self.order("/actions", {"actions": [finger]})

    def look(self, name: str) -> None:
        """Saves a picture of the whole page, and checks its width, its controls and the console."""
        self.resize(min(4000, self.run("return document.documentElement.scrollHeight")))
        # Switches slide for 150 ms.
        time.sleep(0.3)
        image = self.devtools("Page.captureScreenshot")["data"]
        (self.pictures / f"{name}-{self.width}.png").write_bytes(base64.b64decode(image))
        self.resize(844)
        equal(self.run("return document.documentElement.scrollWidth"), self.width, f"width of {name}")
        equal(self.run(SMALL_TARGETS), [], f"targets under 44 pixels in {name}")
        equal(self.run(UNLABELLED), [], f"controls without a label in {name}")
        # The browser itself logs each refused request to the API.
        errors = [it["message"] for it in self.log() if it["source"] != "network" or "/api/" not in it["message"]]
        equal(errors, [], f"errors in the console at {name}")


def card(device: str) -> str:
    return f'[data-device="{device}"]'


def find_point(module: Module, device: str, **fields: object) -> str:
    points = module.get(f"/api/devices/{device}")["points"]
    return str(next(name for name, point in points.items() if fields.items() <= point.items()))


def sign_in(page: Browser, module: Module) -> None:
    page.open(f"{module.urls['http']}/#wrong")
    page.see("This key is not valid.")
    page.look("sign-in")
    page.open(f"{module.urls['http']}/#{module.key}")
    page.see("Desk lamp")
    equal(page.run("return location.hash"), "#/devices", "the address after signing in")
    page.order("/refresh", {})
    page.see("Live", "header")


def switch_lamp(page: Browser, module: Module) -> None:
    wanted, light = not module.value(LAMP, LIGHT), f'{card(LAMP)} [data-point="{LIGHT}"]'
    page.click(None, f"{light} [role=switch]")
    page.see("Confirmed", light)
    page.find(f"{light} [aria-checked={json.dumps(wanted)}]")
    equal(module.value(LAMP, LIGHT), wanted, "the lamp")


def move_lamp(page: Browser, module: Module) -> None:
    switch_lamp(page, module)
    page.look("switched")
    page.click("Desk lamp")
    page.write("room", "Attic")
    page.click("Save")
    page.see("Saved", "form")
    equal(module.get(f"/api/devices/{LAMP}")["room"], "Attic", "the lamp's room")
    page.find(".chart canvas")
    page.look("lamp")
    page.click("All devices")
    page.see("Attic", f".room:has({card(LAMP)}) > h2")


def read_chart(page: Browser, module: Module) -> None:
    page.click(None, f"{card('demo-thermometer')} h3 a")
    page.find(".chart canvas")
    page.click("Week")
    page.see("Line: mean.", "figcaption")
    page.touch(".u-over")
    page.find(".readout b")
    expect(re.search(r"\d", page.texts(".readout b")[0]), "the chart shows a number where it is touched")
    page.look("chart")
    page.use_colours("dark")
    page.look("chart-dark")
    page.click("All devices")
    page.find(card(LAMP))
    page.look("devices-dark")
    page.use_colours("light")


def add_rule(page: Browser, module: Module) -> None:
    when = {"device": "demo-thermometer", "point": find_point(module, "demo-thermometer", unit="°C"), "above": 35.5}
    page.click("Rules")
    page.click("Add rule")
    page.choose("when-device", "demo-thermometer")
    page.choose("when-point", str(when["point"]))
    page.write("when-value", "35.5")
    page.choose("then-device", LAMP)
    page.choose("then-point", LIGHT)
    page.choose("then-value", "false")
    page.write("name", "too-hot")
    page.look("rule-form")
    page.click("Save rule")
    page.see("rises above 35.5\u00a0°C, set Desk lamp")
    wanted = {"name": "too-hot", "when": when, "then": {"device": LAMP, "point": LIGHT, "value": False}}
    expect(wanted in module.get("/api/rules"), f"the module has the rule {wanted}")
    page.look("rules")
    page.click("Edit")
    page.choose("when-test", "below")
    page.write("when-value", "-5")
    page.click("Save rule")
    page.see("falls below -5\u00a0°C, set Desk lamp (Light) to Off.")


def fail_command(page: Browser, module: Module) -> None:
    page.click("Devices")
    pump = card("demo-pump")
    before = page.run("return arguments[0].ariaChecked", page.find(f"{pump} [role=switch]"))
    page.click(None, f"{pump} [role=switch]")
    page.see("Requested", pump)
    page.find(f"{pump} [aria-checked={before}][aria-busy=true]")
    page.look("pending")
    page.see("was not confirmed", f"{pump} [role=alert]")
    page.find(f"{pump} [aria-checked={before}][aria-busy=false]")
    page.look("failed")
    module.connect().publish("homeassistant/sensor/broken/power/config", "{")
    page.click("Activity")
    page.see("homeassistant/sensor/broken/power/config", ".records")
    page.see("Not confirmed", ".records")
    page.see("Garden pump", ".notices")
    page.look("activity")
    page.click("Dismiss")


def show_hostile_names(page: Browser, module: Module) -> None:
    client = module.connect()
    for number, device in enumerate(HOSTILE_IDS):
        description = {
            "device": {"identifiers": [device], "name": HOSTILE_NAME},
            "name": f"<b>{HOSTILE_NAME}",
            "unit_of_measurement": HOSTILE_NAME,
            "state_topic": f"h{number}/state",
        }
        client.publish(f"homeassistant/sensor/h{number}/power/config", description, retain=True)
        client.publish(f"h{number}/state", "7")
    page.click("Devices")
    page.write("search", "onerror")
    until(lambda: page.texts(".device h3"), [HOSTILE_NAME] * len(HOSTILE_IDS), "the names of the found devices")
    page.look("hostile-list")
    for device in HOSTILE_IDS:
        page.click(None, f"{card(device)} h3 a")
        page.see(HOSTILE_NAME, "h1")
        page.see(f"Unchanged at 7\u00a0{HOSTILE_NAME[:16]}", "figcaption")
        page.touch(".u-over")
        page.write("room", "__proto__")
        page.click("Save")
        page.see("Saved", "form")
        equal(module.get(f"/api/devices/{quote(device, safe='')}")["room"], "__proto__", f"the room of {device}")
        page.look("hostile-device")
        equal(page.run("return [window.pwned, document.images.length]"), [None, 0], "the effect of the markup")
        page.click("All devices")


def delete_watched_device(page: Browser, module: Module) -> None:
    when = {"device": HOSTILE_IDS[0], "point": "sensor.power", "below": 1}
    then = {"device": LAMP, "point": LIGHT, "value": True}
    module.call("PUT", "/api/rules/orphan", {"when": when, "then": then}, 201)
    for device in HOSTILE_IDS:
        page.click(None, f"{card(device)} h3 a")
        page.find("figcaption")
        page.click("Delete")
        page.click("Yes, delete")
    page.see("No device matches.")
    page.write("search", "\ue003")
    page.click("Rules")
    page.see("The point that this rule watches no longer exists.")
    page.look("rule-warning")
    page.click(None, "[aria-label='Delete orphan']")
    page.click("Yes, delete")
    until(lambda: page.texts(".item h2"), ["too-hot"], "the remaining rules")


def invite_guest(page: Browser, module: Module) -> None:
    page.click("Keys")
    page.click("Add key")
    page.write("name", "visitor")
    page.click(None, f'[type=checkbox][value="{LAMP}"]')
    page.choose("lifetime", str(DAY))
    page.look("key-form")
    page.click("Create key")
    link = page.run("return arguments[0].value", page.find("[name=link]"))
    page.see("Expires", ".item")
    page.look("key-link")
    page.click("Sign out")
    equal(page.run("return localStorage.length"), 0, "stored keys after signing out")
    page.write("key", link)
    page.click("Sign in")
    page.see("visitor", "header")
    page.click("Devices")
    until(lambda: page.texts(".device h3"), ["Desk lamp"], "the guest's devices")
    equal(page.texts("nav a"), ["Devices", "Activity"], "the guest's views")
    switch_lamp(page, module)
    page.click("Desk lamp")
    page.find(".back")
    equal(page.texts(".disclose, [name=room]"), [], "history and settings for a guest")
    page.look("guest")
    module.call("DELETE", "/api/keys/visitor", status=204)
    page.see("This key is not valid.")
    page.open(f"{module.urls['http']}/#{module.key}")
    page.see("Garden pump")


def stop_module(page: Browser, module: Module) -> None:
    light = f'{card(LAMP)} [data-point="{LIGHT}"]'
    page.find(f"{light}:not(.stale)")
    module.command_line[module.command_line.index("--http=127.0.0.1:0")] = f"--http=127.0.0.1:{module.port('http')}"
    module.process.stop()
    page.see("No connection to the module.")
    equal(page.texts(".point:not(.stale)"), [], "values that look current")
    page.click(None, f"{light} [role=switch]")
    page.see("got no response", light)
    page.look("stale")
    module.start()
    page.see("It never reached the module.", light)
    page.find(f"{light}:not(.stale)")
    page.click("Try again")
    page.see("Confirmed", light)


STEPS = [
    sign_in,
    move_lamp,
    read_chart,
    add_rule,
    fail_command,
    show_hostile_names,
    delete_watched_device,
    invite_guest,
    stop_module,
]


def at_width(width: int, pictures: Path) -> Callable[[Scene], None]:
    def browser(scene: Scene) -> None:
        page = Browser(scene, width, pictures)
        empty = Module(scene, name="empty")
        page.open(f"{empty.urls['http']}/#{empty.key}")
        page.see("No devices yet")
        page.look("empty")
        page.open("about:blank")
        empty.process.stop()

        module = Module(scene, "--demo")
        until(lambda: module.value(LAMP, LIGHT) is not None, True, "the demo's lamp reports")
        # The odd interval avoids the times of readings that exist.
        add_past(module, range(module.now() - 8 * DAY, module.now() - 60_000, 299_993))
        for step in STEPS:
            step(page, module)
            print(f"{width} px: {step.__name__}", flush=True)

    browser.__doc__ = f"The web UI works at {width} pixels."
    return browser


def through_provider(width: int, pictures: Path) -> Callable[[Scene], None]:
    def remote(scene: Scene) -> None:
        page, provider = Browser(scene, width, pictures), Single(scene)
        module = Module(scene, "--demo")
        until(lambda: module.value(LAMP, LIGHT) is not None, True, "the demo's lamp reports")
        module.command_line += ["--provider", add_home(provider, "smith")["token"]]
        add_past(module, range(module.now() - DAY, module.now() - 60_000, 299_993))
        until(lambda: provider.request("GET", "/api/session", key=module.key)[0], 200, "the key at the provider", 60)
        page.open(f"{provider.urls['http']}/#{module.key}")
        page.find(f"{card(LAMP)} .point:not(.stale)")
        switch_lamp(page, module)
        page.look("provider-switched")
        page.click(None, f"{card('demo-thermometer')} h3 a")
        page.find(".chart canvas")
        page.touch(".u-over")
        page.find(".readout b")
        page.look("provider-chart")
        page.click("All devices")
        module.process.stop()
        page.see("The home is not connected to the provider.", seconds=60)
        equal(page.texts(".point:not(.stale)"), [], "values that look current")
        page.look("provider-stale")

    remote.__doc__ = f"The web UI works through a provider at {width} pixels."
    return remote


def main() -> None:
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    if not shutil.which("chromedriver"):
        sys.exit("chromedriver is missing; on Debian: apt-get install chromium chromium-driver")
    harness.prepare_process()
    program, pictures = Path(sys.argv[1]).resolve(), Path(sys.argv[2])
    pictures.mkdir(parents=True, exist_ok=True)
    checks = [scenario(width, pictures) for scenario in (at_width, through_provider) for width in (390, 1280)]
    if not all(harness.passes(program, check) for check in checks):
        sys.exit(1)


if __name__ == "__main__":
    main()

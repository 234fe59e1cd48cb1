#!/usr/bin/env -S python3 -B
"""Uses the web UI of a demo in Chromium, at 390 and at 1280 pixels.

The variable HOME_PICTURES names a folder that keeps a picture of each step.
"""
# programs: hearsay-home
# needs: apt:chromedriver=chromium-driver isolated
# minutes: 4

import json
import os
import re
from collections.abc import Mapping
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import quote

from home.scene import DAY, Module, add_past
from lib.browser import NARROW, WIDE, Browser
from lib.harness import Scene, equal, expect, main, until
from provider.roles import Single, add_home

LAMP, LIGHT = "demo-lamp", "light.light"
HOSTILE_NAME = '<img src=x onerror="window.pwned=1">{{ 6*7 }}' + "W" * 200
HOSTILE_IDS = ["__proto__", "a/b?c#d%e", "x" * 255]

# The label of a checkbox is its target.
SMALL_TARGETS = """return [...document.querySelectorAll('a, button, input, select')]
    .map(it => it.type === 'checkbox' ? it.labels[0] : it)
    .filter(it => it.offsetParent && Math.min(it.offsetWidth, it.offsetHeight) < 44).map(it => it.outerHTML)"""

UNLABELLED = """return [...document.querySelectorAll('a, button, input, select, textarea')]
    .filter(it => !it.ariaLabel && !it.labels?.length && !(it.matches('a, button') && it.innerText.trim()))
    .map(it => it.outerHTML)"""

OPTION = "return [...arguments[0].options].find(it => [it.text, it.value].includes(arguments[1]))"

# The phone's clock is an hour behind, and the origin has no TLS.
HANDICAPS = """const realNow = Date.now
    Date.now = () => realNow() - 3_600_000
    delete Crypto.prototype.randomUUID"""


class Page(Browser):
    def __init__(self, scene: Scene, width: int) -> None:
        super().__init__(scene, 30, Path(os.environ.get("HOME_PICTURES") or scene.folder))
        self.resize(width)
        self.devtools("Page.addScriptToEvaluateOnNewDocument", source=HANDICAPS)

    def use_colours(self, scheme: str) -> None:
        self.devtools("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": scheme}])

    def enter(self, server: Module, key: str = "") -> None:
        self.open(f"{server.urls['http']}/#{key or server.key}")
        self.see("Live", "header")

    def go(self, *controls: str) -> None:
        for text in controls:
            self.click(text)

    def visit(self, device: str) -> None:
        self.click("Devices")
        self.click(None, f"{card(device)} h3 a")
        self.find(".back")

    def fill(self, fields: Mapping[str, object]) -> None:
        """Types into the fields with these names. In a list it chooses the option with that text or value."""
        for name, value in fields.items():
            field = self.reach(f'[name="{name}"]')
            kind = self.run("return arguments[0].type", field)
            if kind == "select-one":
                self.act(self.wait_for(partial(self.run, OPTION, field, str(value)), f"{value} in {name}"), "click", {})
            elif kind == "time":
                self.act(field, "value", {"text": value})
            else:
                self.write(**{name: value})

    def touch(self, selector: str) -> None:
        """Taps the middle of an element with a finger."""
        steps = [{"type": "pointerMove", "origin": self.reach(selector), "x": 0, "y": 0}]
        steps += [{"type": kind, "button": 0} for kind in ("pointerDown", "pointerUp")]
        finger = {"type": "pointer", "id": "finger", "parameters": {"pointerType": "touch"}, "actions": steps}
        self.order("/actions", {"actions": [finger]})

    def is_harmless(self, error: Any) -> bool:
        # The browser itself logs each refused request to the API.
        return error["source"] == "network" and "/api/" in error["message"]

    def look(self, name: str) -> None:
        super().look(name)
        equal(self.run(SMALL_TARGETS), [], f"targets under 44 pixels in {name}")
        equal(self.run(UNLABELLED), [], f"controls without a label in {name}")

    def look_twice(self, name: str) -> None:
        """Looks at both widths, and stays at that of a phone."""
        for width in (WIDE, NARROW):
            self.resize(width)
            self.look(name)


def card(device: str) -> str:
    return f'[data-device="{device}"]'


def sign_in(page: Page, module: Module) -> None:
    page.open(f"{module.urls['http']}/#wrong")
    page.see("This key is not valid.")
    page.look("sign-in")
    page.open(f"{module.urls['http']}/#{module.key}")
    page.see("Desk lamp")
    equal(page.run("return location.hash"), "#/devices", "the address after signing in")
    page.order("/refresh", {})
    page.see("Live", "header")


def switch_lamp(page: Page, module: Module) -> None:
    wanted, light = not module.value(LAMP, LIGHT), f'{card(LAMP)} [data-point="{LIGHT}"]'
    page.click(None, f"{light} [role=switch]")
    page.see("Confirmed", light)
    page.find(f"{light} [aria-checked={json.dumps(wanted)}]")
    equal(module.value(LAMP, LIGHT), wanted, "the lamp")


def move_lamp(page: Page, module: Module) -> None:
    switch_lamp(page, module)
    page.look("switched")
    page.picture("home")
    page.click("Desk lamp")
    page.write(room="Attic")
    page.click("Save")
    page.see("Saved", "form")
    equal(module.get(f"/api/devices/{LAMP}")["room"], "Attic", "the lamp's room")
    page.click("History")
    page.find(".chart canvas")
    page.look("lamp")
    page.click("All devices")
    # The demo's lamp is a favourite, which keeps it out of its room.
    module.call("PATCH", f"/api/devices/{LAMP}", {"favourite": False})
    page.see("Attic", f".room:has({card(LAMP)}) > h2")


def read_chart(page: Page, module: Module) -> None:
    page.click(None, f"{card('demo-thermometer')} h3 a")
    page.find(".chart canvas")
    page.click("Year")
    page.see("This period has no readings before", "figcaption")
    page.look("chart-year")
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


def add_rule(page: Page, module: Module) -> None:
    when = {"device": "demo-thermometer", "point": "sensor.temperature", "above": 35.5}
    page.go("Rules", "Add rule")
    page.click("My own rule", ".wishes b")
    page.fill({"when.device": "demo-thermometer", "when.above": 35.5})
    page.fill({"then.device": LAMP, "then.value": "Off", "name": "Too hot"})
    page.click(None, "[name=keep]:checked")
    page.look("rule-form")
    page.click("Save rule")
    page.see("rises above 35.5\u00a0°C, turn off Desk lamp", "[data-rule]")
    then = {"device": LAMP, "point": LIGHT, "value": False}
    wanted = {"name": "too-hot", "title": "Too hot", "when": when, "then": then}
    expect(wanted in module.get("/api/rules"), f"the module has the rule {wanted}")
    page.look("rules")
    page.click("Edit")
    page.fill({"when.test": "Below", "when.below": -5})
    page.click("Save rule")
    page.see("falls below -5\u00a0°C, turn off Desk lamp.", "[data-rule]")


def fail_command(page: Page, module: Module) -> None:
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
    page.click("Logbook")
    page.see("homeassistant/sensor/broken/power/config", ".records")
    page.see("Not confirmed", ".records")
    page.see("Garden pump", ".notices")
    page.look("logbook")
    page.fill({"device": "Desk lamp"})
    until(lambda: "Garden pump" in page.text("ol.records"), False, "the pump in the lamp's logbook")
    page.see("Desk lamp", "ol.records")
    page.click("Dismiss")


def show_hostile_names(page: Page, module: Module) -> None:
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
    page.write(search="onerror")
    until(lambda: page.texts(".device h3"), [HOSTILE_NAME] * len(HOSTILE_IDS), "the names of the found devices")
    page.look("hostile-list")
    for device in HOSTILE_IDS:
        page.click(None, f"{card(device)} h3 a")
        page.see(HOSTILE_NAME, "h1")
        page.see(f"Unchanged at 7\u00a0{HOSTILE_NAME[:16]}", "figcaption")
        page.touch(".u-over")
        page.write(room="__proto__")
        page.click("Save")
        page.see("Saved", "form")
        equal(module.get(f"/api/devices/{quote(device, safe='')}")["room"], "__proto__", f"the room of {device}")
        page.look("hostile-device")
        equal(page.run("return [window.pwned, document.images.length]"), [None, 0], "the effect of the markup")
        page.click("All devices")


def delete_watched_device(page: Page, module: Module) -> None:
    when = {"device": HOSTILE_IDS[0], "point": "sensor.power", "below": 1}
    then = {"device": LAMP, "point": LIGHT, "value": True}
    module.call("PUT", "/api/rules/orphan", {"when": when, "then": then}, 201)
    for device in HOSTILE_IDS:
        page.click(None, f"{card(device)} h3 a")
        page.find("figcaption")
        page.click("Delete")
        page.click("Yes, delete")
    page.see("No device matches.")
    page.write(search="\ue003")
    page.click("Rules")
    page.see("Failing", "[data-rule=orphan] .tag")
    page.find("[data-rule=orphan] .warning")
    page.look("rule-warning")
    page.click(None, "[aria-label='Delete Orphan']")
    page.click("Yes, delete")
    until(lambda: page.texts("[data-rule] h2"), ["Too hot"], "the remaining rules")


def invite_guest(page: Page, module: Module) -> None:
    page.go("Settings", "Keys", "Add key")
    page.write(name="visitor")
    page.click(None, f'[type=checkbox][value="{LAMP}"]')
    page.fill({"lifetime": "In a day"})
    page.look("key-form")
    page.click("Create key")
    link = page.run("return arguments[0].value", page.find("[name=link]"))
    page.see("Expires", ".item")
    page.look("key-link")
    page.click("Sign out")
    equal(page.run("return localStorage.length"), 0, "stored keys after signing out")
    page.write(key=link)
    page.click("Sign in")
    page.see("visitor", "header")
    page.click("Devices")
    until(lambda: page.texts(".device h3"), ["Desk lamp"], "the guest's devices")
    equal(page.texts("nav a"), ["Devices", "Logbook", "Settings"], "the guest's views")
    switch_lamp(page, module)
    page.click("Desk lamp")
    page.find(".back")
    equal(page.texts(".panels button, [name=room]"), [], "history and settings for a guest")
    page.look("guest")
    page.click("Logbook")
    until(lambda: {it.split(", by ")[-1] for it in page.texts(".records li")}, {"visitor"}, "the guest's commands")
    page.look("guest-commands")
    module.call("DELETE", "/api/keys/visitor", status=204)
    page.see("This key is not valid.")
    page.open(f"{module.urls['http']}/#{module.key}")
    page.see("Garden pump")


def stop_module(page: Page, module: Module) -> None:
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


def at_width(scene: Scene, width: int) -> None:
    page = Page(scene, width)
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


def through_provider(scene: Scene, width: int) -> None:
    page, provider = Page(scene, width), Single(scene)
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
    module.connect().publish("homeassistant/sensor/broken/power/config", "{")
    page.click("Logbook")
    page.see("homeassistant/sensor/broken/power/config", ".records")
    page.click("Devices")
    module.process.stop()
    page.see("The home is not connected to the provider.", seconds=60)
    equal(page.texts(".point:not(.stale)"), [], "values that look current")
    page.look("provider-stale")


def narrow(scene: Scene) -> None:
    """the web UI works at 390 pixels"""
    at_width(scene, NARROW)


def wide(scene: Scene) -> None:
    """and at 1280"""
    at_width(scene, WIDE)


def remote_narrow(scene: Scene) -> None:
    """it works through a provider at 390 pixels"""
    through_provider(scene, NARROW)


def remote_wide(scene: Scene) -> None:
    """and at 1280"""
    through_provider(scene, WIDE)


if __name__ == "__main__":
    main(narrow, wide, remote_narrow, remote_wide)

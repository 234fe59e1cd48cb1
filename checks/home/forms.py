#!/usr/bin/env -S python3 -B
"""Uses the web UI in Chromium as hasty people and two phones at once do: conflicts, double clicks and questions.

The variable HOME_PICTURES names a folder that keeps a picture of each step.
"""
# programs: hearsay-home
# needs: apt:chromedriver=chromium-driver isolated
# minutes: 2

import time

from home.automations import HEATER, HEATER_POINT, LAMP, LAMP_POINT, ZONE, Phone, begin, rule
from home.browser import card
from home.memory import names, stays
from home.overview import BOLT, MOTOR
from home.scene import Entity, Plug
from lib.harness import Scene, equal, main, until

LEAK = {"device": "cellar", "point": "binary_sensor.moisture", "is": True}
MAINS = {"device": "mains", "point": "valve.valve"}

# The next command takes a second to leave the browser, so that a later one could overtake it.
DELAY_COMMAND = """const realFetch = fetch
    window.fetch = async (path, options) => {
        if (options.method !== 'PUT') return realFetch(path, options)
        window.fetch = realFetch
        await new Promise(resolve => setTimeout(resolve, 1000))
        return realFetch(path, options)
    }"""


def double_click(page: Phone, selector: str, text: str | None = None) -> None:
    """Leaves enough time between the clicks for a request to end."""
    centre = "const it = arguments[0].getBoundingClientRect(); return [it.x + it.width / 2, it.y + it.height / 2]"
    x, y = page.run(centre, page.reach(selector, text))
    for count in (1, 2):
        for kind in ("mousePressed", "mouseReleased"):
            page.devtools("Input.dispatchMouseEvent", type=kind, x=x, y=y, button="left", clickCount=count)
        time.sleep(0.3)


def rule_conflicts(scene: Scene) -> None:
    """a rule's open form undoes neither another phone's pause nor its deletion"""
    page, home = begin(scene)
    module, body = home.module, {"when": LEAK, "then": {**LAMP_POINT, "value": True}}
    module.call("PUT", "/api/rules/wet", body, 201)
    page.go("Rules", "Edit")
    page.fill({"then.value": "Off"})

    module.call("PUT", "/api/rules/wet", body | {"paused": True})
    double_click(page, "button", "Save rule")
    page.see("Someone has paused this meanwhile.", ".problem")
    page.look_twice("conflict")
    equal(module.get("/api/rules"), [body | {"name": "wet", "paused": True}], "the rule after the conflict")

    page.click("Save rule")
    page.see("turn off Lamp", rule("wet"))
    equal(module.get("/api/rules")[0].get("paused"), True, "the pause after the form's change")

    page.click("Edit")
    page.fill({"then.value": "On"})
    module.call("DELETE", "/api/rules/wet", status=204)
    page.click("Save rule")
    page.see("Someone has deleted this meanwhile.", ".problem")
    equal(names(module, "rules"), [], "the rules after the conflict")


def other_conflicts(scene: Scene) -> None:
    """the forms of a scene, the place, a device and a point save only what their user has changed"""
    page, home = begin(scene)
    module, lamp_on = home.module, [{**LAMP_POINT, "value": True}]

    def save_after_conflict(button: str, selector: str = "button") -> None:
        page.click(button, selector)
        page.see("Someone has changed this meanwhile.", ".problem")
        page.click(button, selector)

    module.call("PUT", "/api/scenes/cosy", {"set": lamp_on}, 201)
    page.go("Rules", "Scenes", "Edit")
    page.fill({"set[0].value": "Off"})
    module.call("PUT", "/api/scenes/cosy", {"title": "Evening", "set": lamp_on})
    save_after_conflict("Save scene")
    page.see("Evening", "[data-name] h2")
    page.see("off Lamp", "[data-name]")

    module.call("PUT", "/api/place", {"zone": ZONE})
    page.go("Settings", "Place")
    page.fill({"latitude": 10, "longitude": 20})
    module.call("PUT", "/api/place", {"zone": "Europe/Berlin"})
    save_after_conflict("Save")
    page.see("Saved", "form")
    equal(module.get("/api/place"), {"zone": "Europe/Berlin", "latitude": 10, "longitude": 20}, "the place")

    page.visit("hall")
    page.fill({"room": "Porch"})
    module.call("PATCH", "/api/devices/hall", {"name": "Entry", "room": "Attic"})
    page.see("Entry", "h1")
    save_after_conflict("Save")
    page.see("Saved", "form")
    device = module.get("/api/devices/hall")
    equal((device["name"], device["room"]), ("Entry", "Porch"), "the device's name and room")

    page.click(None, "[aria-label='Edit: Temperature']")
    page.fill({"point.name": "Air"})
    module.call("PATCH", "/api/devices/hall", {"points": {"sensor.temperature": {"silence_max": 60_000}}})
    page.click("Save", ".history button")
    wanted = {"name": "Air", "silence_max": 60_000}
    until(lambda: module.get("/api/devices/hall")["points"]["sensor.temperature"]["custom"], wanted, "the point")


def double_clicks(scene: Scene) -> None:
    """a double click pauses a rule and runs a scene once, and on a switch the last tap wins"""
    page, home = begin(scene)
    module, slow = home.module, Plug(home.module)
    module.call("PUT", "/api/rules/wet", {"when": LEAK, "then": {**LAMP_POINT, "value": True}}, 201)
    module.call("PUT", "/api/scenes/bright", {"set": [{**LAMP_POINT, "value": True}]}, 201)

    page.click("Rules")
    double_click(page, "button", "Pause")
    page.see("Paused", ".tag")
    page.click("Devices")
    double_click(page, ".scenes .run")
    stays(home, LAMP, "ON")
    equal(module.get("/api/rules")[0].get("paused"), True, "the pause")

    page.run(DELAY_COMMAND)
    double_click(page, f"{card('plug')} [role=switch]")
    page.see("Requested “Off”", card("plug"))
    equal(slow.commands(2), [b"ON", b"OFF"], "the commands of two taps")


def unlocking(scene: Scene) -> None:
    """unlocking a door and opening a garage ask first, also in a scene, and locking does not"""
    page, home = begin(scene)
    home.add("front-door", Entity("lock", "lock", "LOCKED", BOLT))
    home.add("carport", Entity("cover", "cover", None, {**MOTOR, "device_class": "garage"}))
    home.report("carport/cover/position", 0)
    lock, switch = "front-door/lock", f"{card('front-door')} [role=switch]"

    page.see("Locked", card("front-door"))
    double_click(page, switch)
    page.see("Unlock Front door", ".confirm")
    page.look_twice("unlocking")
    page.click("Cancel")
    page.click(None, f"{card('carport')} [aria-label=Open]")
    page.see("Open Carport", ".confirm")
    stays(home, lock)
    equal(home.commands, [], "the commands without an answer")
    page.click("Yes, open")
    home.awaits("carport/cover", "OPEN")
    home.report("carport/cover/position", 100)
    page.see("Confirmed: Open", card("carport"))

    page.click(None, switch)
    page.click("Yes, unlock")
    page.see("Confirmed: Unlocked")
    page.click(None, switch)
    home.awaits(lock, "UNLOCKED", "LOCKED")

    targets = [{**HEATER_POINT, "value": True}, {"device": "front-door", "point": "lock.lock", "value": False}]
    home.module.call("PUT", "/api/scenes/welcome", {"set": targets}, 201)
    page.order("/refresh", {})
    page.click("Welcome")
    page.see("Unlock Front door", ".scenes .confirm")
    page.look_twice("unlocking-scene")
    equal(home.got(HEATER), [], "the scene's commands without an answer")
    page.click("Yes, unlock")
    home.awaits(lock, "UNLOCKED", "LOCKED", "UNLOCKED")


def guest_link(scene: Scene) -> None:
    """an owner who tries a guest's link keeps their own key, and a guest's new link replaces the old one"""
    page, home = begin(scene)
    module = home.module
    old, new = (module.add_key(name, "guest", devices=["lamp"]) for name in ("ann", "ann-again"))

    page.enter(module, old)
    page.see("You are trying the key of ann.")
    page.look_twice("borrowed-key")
    page.order("/refresh", {})
    page.see("owner", ".who")
    page.enter(module, old)
    page.click("Back to my key")
    page.see("owner", ".who")

    page.click("Sign out")
    for key in (old, new):
        page.enter(module, key)
    page.see("ann-again", ".who")
    page.order("/refresh", {})
    page.see("ann-again", ".who")


def deleting(scene: Scene) -> None:
    """the question before deleting a device names what needs it, and its rule then fails"""
    page, home = begin(scene)
    closed, sensor = {**MAINS, "value": False}, {"device": "hall", "point": "sensor.temperature"}
    entries = {
        "guards/leak": {**MAINS, "safe": False, "while": [{"alarm": "moisture"}]},
        "scenes/holiday": {"set": [closed]},
        "rules/wet": {"when": LEAK, "then": closed},
        "rules/flood": {"when": LEAK, "then": {"scene": "holiday"}},
        "rules/unrelated": {"when": LEAK, "then": {**LAMP_POINT, "value": True}},
        "virtual/floor": {"thermostat": {"sensor": sensor, "heaters": [MAINS]}},
    }
    for path, body in entries.items():
        home.module.call("PUT", f"/api/{path}", body, 201)

    page.visit("mains")
    page.click("Delete")
    wanted = ["Guard “Leak”", "Rule “Flood”", "Rule “Wet”", "Scene “Holiday”", "Thermostat “Floor”"]
    until(lambda: page.texts(".dependents li"), wanted, "what needs the valve")
    page.look_twice("dependents")
    page.click("Yes, delete")
    page.find(card("lamp"))
    page.click("Rules")
    page.see("Failing", f"{rule('wet')} .tag")


if __name__ == "__main__":
    main(rule_conflicts, other_conflicts, double_clicks, unlocking, guest_link, deleting)

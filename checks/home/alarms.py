#!/usr/bin/env -S python3 -B
"""Sets up an alarm, a channel and a heartbeat in Chromium, acknowledges the alarm, and revokes a suspended home's keys.

The variable HOME_PICTURES names a folder that keeps a picture of each step.
"""
# programs: hearsay-home
# needs: apt:chromedriver=chromium-driver isolated
# minutes: 2

import http.server

from home.automations import Receiver
from home.browser import Page, card
from home.scene import HOUR, Household, Module, detector
from lib.browser import NARROW
from lib.harness import Scene, equal, main, serve, until
from provider.roles import Home, Single

LEAK = "binary_sensor.water_leak_alarm_1"


def classless_detector(scene: Scene) -> None:
    """a leak detector without a class becomes an alarm that is watched, repeated, acknowledged and cleared"""
    page, module, receiver = Page(scene, NARROW), Module(scene), Receiver(scene)
    client = module.connect()
    description = {"device": {"identifiers": ["sink"], "name": "Under the kitchen sink"}, "state_topic": "sink"}
    client.publish("homeassistant/binary_sensor/sink/water_leak_alarm_1/config", description)
    client.publish("sink", "OFF")

    page.enter(module)
    page.go("Settings", "Add channel")
    page.fill({"kind": "A webhook", "url": receiver.url})
    page.look_twice("channel-options")
    page.click("Save channel")
    page.see("Is told when an alarm has ended.")
    [channel] = module.get("/api/channels")
    equal((channel["repeat"], channel["all_clear"]), (300_000, True), "the options of a new channel")

    page.visit("sink")
    page.see("looks like a leak detector", ".advice")
    page.look_twice("alarm-suggestion")
    page.click("Make it an alarm")
    page.see("A flat battery", ".advice")
    page.look_twice("silence-offer")
    page.click("Watch this sensor")
    page.see("Counts as lost after a silence of 25 hours.")
    page.go("Edit")
    page.look_twice("point-form")
    page.click("Save", ".history button")
    until(lambda: page.texts("form.history"), [], "the point's form")
    custom = module.get("/api/devices/sink")["points"][LEAK]["custom"]
    equal(custom, {"alarm": "moisture", "silence_max": 25 * HOUR}, "the owner's settings")

    page.enter(module, module.add_key("mia", "member"))
    page.see("mia", "header")
    client.publish("sink", "ON")
    page.see("Leak", ".notices")
    page.look_twice("alarm")
    page.click("Acknowledge")
    page.see("Acknowledged by mia", ".notices")
    page.look_twice("acknowledged")

    client.publish("sink", "OFF")
    until(lambda: [it["kind"] for it in receiver.notifications], ["alarm", "clear"], "the notifications")
    client.publish("sink", "ON")
    page.control("Acknowledge")


def several_alarms(scene: Scene) -> None:
    """the banner begins with what is unacknowledged and threatens life, and counts and unfolds the rest"""
    page, home = Page(scene, NARROW), Household(Module(scene))
    sensors = {"bath": "moisture", "cellar": "moisture", "study": "smoke"}
    for device, kind in sensors.items():
        home.add(device, detector(kind))
    page.enter(home.module)
    page.see("Study")
    page.click("Logbook")

    def awaits_banner(*places: str) -> None:
        until(lambda: page.texts(".notices .notice bdi"), list(places), "the alarms in the banner")

    for device, kind in sensors.items():
        home.report(f"{device}/{kind}", "ON")
    awaits_banner("Study", "Bath")
    page.look_twice("three-alarms")

    page.click(None, "[aria-label='Acknowledge Leak: Bath']")
    awaits_banner("Study", "Cellar")
    page.click(None, "[aria-label='Acknowledge Smoke: Study']")
    awaits_banner("Cellar", "Study")
    page.click("1 more alarm: Leak")
    awaits_banner("Cellar", "Study", "Bath")
    page.look_twice("three-alarms-unfolded")


def simulated_leak(scene: Scene) -> None:
    """the demo's leak can be simulated from its card among the favourites"""
    page, module = Page(scene, NARROW), Module(scene, "--demo")
    until(lambda: module.value("demo-leak", "switch.simulate_leak"), False, "the demo's switch")
    module.call("PATCH", "/api/devices/demo-leak", {"favourite": True})
    page.enter(module)
    page.see("Simulate a leak", card("demo-leak"))
    page.see("Dry", f"{card('demo-leak')} .head")
    page.look_twice("demo-favourite")

    page.click(None, f"{card('demo-leak')} [role=switch]")
    page.see("Leak", ".notices")
    page.click(None, f"{card('demo-leak')} [role=switch][aria-checked=true]")
    until(lambda: page.texts(".notices .notice"), [], "the alarms after the simulation")


def heartbeat(scene: Scene) -> None:
    """a heartbeat is added, called and removed"""
    paths: list[str] = []

    class Monitor(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            paths.append(self.path)
            self.send_response(200)
            self.end_headers()

    page, module = Page(scene, NARROW), Module(scene)
    page.enter(module)
    page.go("Settings", "Add heartbeat")
    page.fill({"heartbeat.url": f"http://127.0.0.1:{serve(scene, Monitor)}/secret", "interval": 5})
    page.look_twice("heartbeat-form")
    page.click("Save heartbeat")
    page.see("Last successful call", ".heartbeat")
    page.look_twice("heartbeat")
    equal((paths, module.get("/api/heartbeat")["interval"]), (["/secret"], 300_000), "the calls and their interval")

    page.go("Remove", "Yes, remove")
    page.control("Add heartbeat")
    equal(module.get("/api/heartbeat"), {}, "the heartbeat")


def at_a_provider(scene: Scene) -> None:
    """the owner sees that the provider refuses a private address, and revokes keys while the home is suspended"""
    page, provider = Page(scene, NARROW), Single(scene, "--offline-notices")
    home = Home(provider, "smith", "default")
    keys = [home.remote("/api/keys", "POST", {"name": name, "role": "member"})[1]["key"] for name in ("ann", "bob")]

    page.enter(provider, home.module.key)
    page.go("Settings", "Add channel")
    page.fill({"kind": "A webhook", "url": Receiver(scene).url})
    page.look_twice("channel-at-provider")
    page.click("Save channel")
    page.see("no public address", ".warning")
    page.look_twice("channel-refused")

    provider.call("POST", "/api/homes/smith/suspend", status=204)
    page.order("/refresh", {})
    page.see("ann", ".item")
    page.look_twice("suspended-at-provider")
    page.go("Revoke", "Yes, revoke")
    until(lambda: home.module.request("GET", "/api/session", key=keys[0])[0], 401, "ann's key at the module")

    page.enter(home.module)
    page.go("Settings", "Keys")
    page.see("suspended")
    page.look_twice("suspended-at-module")
    page.go("Revoke", "Yes, revoke")
    until(lambda: provider.request("GET", "/api/session", key=keys[1])[0], 401, "bob's key at the provider")


if __name__ == "__main__":
    main(classless_detector, several_alarms, simulated_leak, heartbeat, at_a_provider)

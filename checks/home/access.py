#!/usr/bin/env -S python3 -B
"""Uses the logbook, names in Cyrillic, restored keys, and a module whose provider is down, in Chromium.

The variable HOME_PICTURES names a folder that keeps a picture of each step.
"""
# programs: hearsay-home
# needs: apt:chromedriver=chromium-driver isolated
# minutes: 2

from home.automations import Receiver
from home.browser import Page
from home.scene import RELAY, Module, Plug
from lib.browser import NARROW
from lib.harness import Scene, equal, main, run, until
from provider.roles import Home, Single

LEAKS = {"device": "sink", "point": "binary_sensor.leak", "is": True}
PLUG_OFF = {"device": "plug", "point": RELAY, "value": False}


def logbook(scene: Scene) -> None:
    """the logbook tells of a leak from its start to its end, by room, and reaches older entries"""
    page, module = Page(scene, NARROW), Module(scene)
    plug = Plug(module)
    sink = {"device": {"identifiers": ["sink"], "name": "Sink"}, "state_topic": "sink", "device_class": "moisture"}
    plug.client.publish("homeassistant/binary_sensor/sink/leak/config", sink)
    module.call("PATCH", "/api/devices/sink", {"room": "Кухня"})
    module.call("PUT", "/api/rules/leak", {"title": "<b>Leak</b>", "when": LEAKS, "then": PLUG_OFF}, 201)
    for number in range(111):
        plug.client.publish("plug/relay", "OFF" if number % 2 else "ON")

    plug.client.publish("sink", "ON")
    plug.obey(b"OFF")
    module.call("POST", "/api/status/alarms/acknowledge", {"device": "sink", "point": LEAKS["point"]})
    plug.client.publish("sink", "OFF")

    page.enter(module)
    page.click("Logbook")
    for text in ("Alarm ended", "Alarm acknowledged", "by the rule “<b>Leak</b>”", "at the device"):
        page.see(text, "ol.records")
    page.look_twice("logbook")

    while not page.control("Older entries"):
        page.click(None, "button.more")
    page.click("Older entries")
    page.see("Older entries", "h2")
    page.see("at the device", "ol.records")
    equal("Alarm" in page.text("ol.records"), False, "the alarm among the older entries")

    page.fill({"room": "Кухня"})
    until(lambda: len(page.texts("ol.records li")), 4, "the entries of the kitchen")
    page.look_twice("logbook-of-room")


def names_and_restore(scene: Scene) -> None:
    """a key and a channel get Cyrillic names, and after a restore the key works once the owner has confirmed it"""
    page, module = Page(scene, NARROW), Module(scene)
    page.enter(module)
    page.go("Settings", "Add channel")
    page.fill({"name": "Телефон Оли", "kind": "A webhook", "url": Receiver(scene).url})
    page.click("Save channel")
    page.see("Gets an alarm again after 5 minutes")
    page.click("Send test")
    page.see("Last delivered")
    page.look_twice("channel")
    page.click("Edit")
    page.fill({"repeat": "Never"})
    page.click("Save channel")
    until(lambda: [(it["name"], it["repeat"]) for it in module.get("/api/channels")], [("Телефон Оли", 0)], "channels")

    page.go("Keys", "Add key")
    page.fill({"name": "Бабушка Оля", "role": "member"})
    page.click("Create key")
    key = page.run("return arguments[0].value", page.find("[name=link]")).split("#")[1]

    run(scene.program, "backup", backup := scene.folder / "backup", "--data", module.data)
    run(scene.program, "restore", backup, "--data", scene.folder / "restored")
    restored = Module(scene, name="restored")
    equal(restored.request("GET", "/api/session", key=key)[0], 401, "the restored key")
    page.enter(restored)
    page.go("Settings", "Keys")
    page.see("comes from a backup", ".item")
    page.look_twice("restored-key")
    page.click("Confirm")
    until(lambda: restored.request("GET", "/api/session", key=key)[0], 200, "the confirmed key")
    until(lambda: "backup" in page.text(".item"), False, "the note on the confirmed key")


def without_provider(scene: Scene) -> None:
    """the module's pages pause a rule and revoke a key while the provider is down, which later takes both over"""
    page, provider = Page(scene, NARROW), Single(scene)
    home = Home(provider, "smith", "default")
    is_on = {"device": "plug", "point": RELAY, "is": True, "for": 60_000}
    equal(home.remote("/api/rules/timer", "PUT", {"when": is_on, "then": PLUG_OFF})[0], 201, "the rule's status")
    key = home.remote("/api/keys", "POST", {"name": "Жилец", "role": "member"})[1]["key"]
    until(lambda: home.module.request("GET", "/api/session", key=key)[0], 200, "the key at the module")
    provider.process.stop()

    page.enter(home.module)
    page.go("Rules", "Pause")
    page.see("Paused", ".tag")
    page.look_twice("paused-at-module")
    page.go("Settings", "Keys")
    page.see("Жилец", ".item")
    page.look_twice("keys-at-module")
    page.go("Revoke", "Yes, revoke")
    until(lambda: home.module.request("GET", "/api/session", key=key)[0], 401, "the revoked key at the module")

    provider.start()
    until(lambda: home.remote("/api/rules")[1][0].get("paused"), True, "the pause at the provider", 60)
    equal(provider.request("GET", "/api/session", key=key)[0], 401, "the revoked key at the provider")


if __name__ == "__main__":
    main(logbook, names_and_restore, without_provider)

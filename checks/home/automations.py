#!/usr/bin/env -S python3 -B
"""Makes ten common automations in Chromium at 390 pixels, and sees each of them happen.

The variable HOME_PICTURES names a folder that keeps a picture of each step.
"""
# programs: hearsay-home
# needs: apt:chromedriver=chromium-driver isolated
# minutes: 7

import contextlib
import http.server
import json
import sqlite3
import time
from collections.abc import Mapping
from datetime import UTC, datetime, timedelta, timezone
from pathlib import Path
from typing import Any

from home.browser import Page
from home.scene import (
    BATTERY,
    BULB,
    BUTTON,
    DAY,
    ENERGY,
    HOUR,
    SWITCH,
    VALVE,
    Household,
    Module,
    detector,
    measure,
)
from lib.browser import NARROW
from lib.harness import Scene, equal, expect, main, serve, until, wait_for
from provider.roles import Single, add_home

DAYS = ["mon", "tue", "wed", "thu", "fri", "sat", "sun"]
# The phone's zone, which has no daylight saving.
ZONE, LOCAL = "Asia/Tokyo", timezone(timedelta(hours=9))
LAMP, HEATER = "lamp/light", "heater/switch"
LAMP_POINT, HEATER_POINT = {"device": "lamp", "point": "light.light"}, {"device": "heater", "point": "switch.switch"}

# Rules that switch back by a second rule, as the forms of releases 0.1.3 and 0.1.4 have saved them.
STORED_PAIRS = Path(__file__).with_name("rule_pairs.json")


class Receiver:
    """A webhook on loopback. It keeps the notifications that it has accepted."""

    def __init__(self, scene: Scene) -> None:
        self.status = 200
        self.notifications: list[Any] = []
        receiver = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                body = json.loads(self.rfile.read(int(self.headers["content-length"])))
                if (status := receiver.status) == 200:
                    receiver.notifications.append(body)
                self.send_response(status)
                self.end_headers()

        self.url = f"http://127.0.0.1:{serve(scene, Handler)}/hook"

    def texts(self, kind: str) -> list[str]:
        return [it["text"] for it in self.notifications if it["kind"] == kind]


class Phone(Page):
    def __init__(self, scene: Scene) -> None:
        super().__init__(scene, NARROW)
        self.devtools("Emulation.setTimezoneOverride", timezoneId=ZONE)

    def wish(self, title: str, fields: Mapping[str, object]) -> None:
        self.go("Rules", "Add rule")
        self.click(title, ".wishes b")
        self.fill(fields)

    def save_rule(self, name: str, sentence: str) -> None:
        self.look_twice(f"form-{name}")
        self.click("Save rule")
        self.wait_for(lambda: sentence in self.text(rule(name)).replace("\u00a0", " "), sentence)

    def on_rule(self, name: str, control: str) -> None:
        self.click(control, f"{rule(name)} :is(a, button)")

    def refused(self, button: str, field: str, text: str) -> None:
        self.click(button)
        self.see(text, f'.field:has([name="{field}"]) .problem')
        equal(self.run("return document.activeElement.name"), field, "the field with the focus")


def rule(name: str) -> str:
    return f'[data-rule="{name}"]'


def furnish(module: Module) -> Household:
    home = Household(module)
    home.add("lamp", BULB)
    home.add("heater", SWITCH, ENERGY)
    home.add("remote", BUTTON, BATTERY)
    home.add("hall", detector("motion"), measure("illuminance", 300, "lx"), measure("temperature", 17, "°C"))
    home.add("mains", VALVE)
    home.add("cellar", detector("moisture"), BATTERY)
    until(lambda: module.value("cellar", "sensor.battery"), 80, "the last device")
    return home


def begin(scene: Scene) -> tuple[Phone, Household]:
    page, home = Phone(scene), furnish(Module(scene))
    page.enter(home.module)
    return page, home


def press(home: Household, kind: str = "single") -> None:
    home.report("remote/action", {"event_type": kind})


def toggle_lamp(page: Phone, home: Household) -> None:
    page.wish("Button", {"when.device": "Remote", "then.device": "Lamp"})
    equal(page.texts("[name=keep]"), [], "`keep` for an event")
    page.save_rule("button", "is triggered, toggle Lamp.")
    page.see("It has not run yet.")
    press(home)
    home.awaits(LAMP, "ON")
    press(home)
    home.awaits(LAMP, "ON", "OFF")
    page.see("Last run: done")


def button(scene: Scene) -> None:
    """a button toggles a lamp, except while its rule is paused"""
    page, home = begin(scene)
    toggle_lamp(page, home)
    page.click("Pause")
    page.see("Paused", ".tag")
    press(home)
    page.click("Add rule")
    page.find(".wishes")
    page.look_twice("wishes")
    page.go("All rules", "Resume")
    page.find("button", "Pause")
    equal(home.got(LAMP), ["ON", "OFF"], "the commands after a pause")
    press(home)
    home.awaits(LAMP, "ON", "OFF", "ON")


def heat_between_limits(page: Phone, low: object, high: object) -> None:
    page.wish("Two limits", {"on.device": "Hall", "on.point": "Temperature", "then.device": "Heater"})
    page.fill({"on.test": "At a low value", "on.below": low, "off.above": high})


def two_limits(scene: Scene) -> None:
    """a heater goes on in a room that is cold already, and off although it was away when the room got warm"""
    page, home = begin(scene)
    heat_between_limits(page, 19, 18)
    page.refused("Save rule", "off.above", "Use 19 or more.")
    page.fill({"off.above": 21})
    page.save_rule("two-limits", "When Hall (Temperature) is below 19 °C, turn on Heater.")
    home.awaits(HEATER, "ON")
    page.see("Last run: done", rule("two-limits"))
    home.report("heater/link", "offline")
    home.report("hall/temperature", 21.5)
    page.see("unavailable", "[data-part=two-limits-end]")
    page.look_twice("rule-failing")
    home.report("heater/link", "online")
    home.awaits(HEATER, "ON", "OFF", seconds=60)


def decimal_commas(scene: Scene) -> None:
    """a number may have a decimal comma, and one that could mean thousands is refused"""
    page, home = begin(scene)
    heat_between_limits(page, "19,5", 21)
    for text, advice in {"1,500": "Write 1500 or 1.5.", "1.000,5": "without grouping", "warm": "a number"}.items():
        page.fill({"off.above": text})
        page.click("Save rule")
        message = page.run("return document.activeElement.validationMessage")
        expect(advice in message, f"{text} is refused with {advice!r}, not with {message!r}")
    equal(home.module.get("/api/rules"), [], "the rules after the refusals")

    page.fill({"off.above": "21.25", "on.for": "1,5"})
    page.save_rule("two-limits", "is above 21.25 °C")
    when = triggers(home)["two-limits"]
    equal((when["below"], when["for"]), (19.5, 90_000), "the limit and the duration with a comma")


def evening_scene(scene: Scene) -> None:
    """a scene runs from the overview and from a button, and names a device that it misses"""
    page, home = begin(scene)
    page.go("Rules", "Scenes", "Add scene", "Add device")
    page.fill({"name": "Cosy evening", "set[0].device": "Lamp", "set[0].value": "On", "set[1].device": "Lamp"})
    page.refused("Save scene", "set[1].point", "already")
    page.look_twice("scene-form")
    page.fill({"set[1].device": "Heater", "set[1].value": "On"})
    page.click("Save scene")
    page.see("on Lamp and turn on Heater.", "[data-name]")
    page.click("Devices")
    page.click("Cosy evening")
    page.see("Done", ".scenes")
    equal(sorted(home.commands), [(HEATER, "ON"), (LAMP, "ON")], "the commands of the scene")

    page.wish("Scene button", {"when.device": "Remote", "then.scene": "Cosy evening"})
    page.save_rule("scene-button", "run the scene Cosy evening.")
    page.click("Scenes")
    page.click("Edit", "[data-name] button")
    page.fill({"set[0].value": "Off"})
    page.go("Save scene", "Delete", "Yes, delete")
    page.see("Scene button", ".problem")
    page.look_twice("scenes")
    press(home)
    home.awaits(LAMP, "ON", "OFF")
    home.report("heater/link", "offline")
    page.go("Devices", "Cosy evening")
    page.see("Heater", ".scenes .problem")
    page.look_twice("scene-failed")

    page.go("Rules", "Scenes", "Edit")
    page.fill({"name": "Уютный вечер"})
    page.click("Save scene")
    page.see("Уютный вечер", "[data-name=cosy-evening] h2")
    page.click("Rules")
    page.see("run the scene Уютный вечер.")


def motion_light(scene: Scene) -> None:
    """motion turns a lamp on only in the dark, and it goes off after a delay"""
    page, home = begin(scene)
    page.wish("Motion light", {"when.device": "Hall", "if[0]": "A device has a value", "if[0].device": "Hall"})
    page.fill({"then.device": "Lamp", "linger": 3, "linger.unit": "seconds"})
    home.report("hall/motion", "ON")
    page.save_rule("motion-light", "if Hall (Illuminance) is below 20 lx, turn on Lamp.")
    page.see("Undo that 3 seconds after it ends.", rule("motion-light"))
    page.see("Illuminance", f"{rule('motion-light')} .quiet")
    equal(home.got(LAMP), [], "the commands in daylight")
    for entity, state in [("motion", "OFF"), ("illuminance", "5"), ("motion", "ON")]:
        home.report(f"hall/{entity}", state)
    home.awaits(LAMP, "ON")
    left = time.monotonic()
    home.report("hall/motion", "OFF")
    home.awaits(LAMP, "ON", "OFF")
    expect(time.monotonic() - left > 2.9, "the lamp stays on during the delay")
    page.click(None, f"{rule('motion-light')} .disclose")
    page.see("Done", ".runs")
    page.look_twice("rule-runs")


def schedule(scene: Scene) -> None:
    """a schedule acts at its time in the phone's zone, and only on its weekdays"""
    page, home = begin(scene)
    due = (datetime.now(LOCAL) + timedelta(seconds=100)).replace(second=0, microsecond=0)
    today, tomorrow = DAYS[due.weekday()], DAYS[(due.weekday() + 1) % 7]
    for name, device, day in [("schedule", "Heater", today), ("schedule-2", "Lamp", tomorrow)]:
        page.wish("Schedule", {"when.at": due.strftime("%I%M%p"), "then.device": device})
        for other in set(DAYS[:5]) ^ {day}:
            page.click(None, f"[value={other}]")
        page.save_rule(name, f"At {due:%H:%M} on {day.capitalize()}, turn on {device}.")
    equal(home.module.get("/api/place"), {"zone": ZONE}, "the place")
    page.see("Next:", rule("schedule"))
    home.awaits(HEATER, "ON", seconds=120)
    expect(datetime.now(LOCAL) >= due, "the heater waits for its time")
    page.see("Last run: done", rule("schedule"))
    equal(home.got(LAMP), [], "the commands of tomorrow's schedule")


def sunset(scene: Scene) -> None:
    """a lamp goes on at a chosen time before sunset"""
    page, home = begin(scene)
    # A place on the equator where it is 17:00 by the sun.
    now = datetime.now(UTC)
    longitude = ((17 - now.hour - now.minute / 60) * 15 + 180) % 360 - 180
    page.wish("Sunset", {"then.device": "Lamp", "latitude": 91, "longitude": round(longitude, 2)})
    page.refused("Save rule", "latitude", "from -90 to 90")
    page.fill({"latitude": 0})
    page.save_rule("sunset", "At sunset every day, turn on Lamp.")
    page.click("Edit")
    page.fill({"when.direction": "Earlier", "when.offset.unit": "seconds"})
    remaining = home.module.get("/api/status/rules/sunset")["next"] - home.module.now()
    expect(HOUR / 2 < remaining < 3 * HOUR / 2, f"the sun sets in about an hour, not in {remaining} ms")
    page.fill({"when.offset": remaining // 1000 - 15})
    page.click("Save rule")
    page.see("before sunset", rule("sunset"))
    equal(home.got(LAMP), [], "the commands before the time")
    home.awaits(LAMP, "ON", seconds=40)


def leak_message(scene: Scene) -> None:
    """a leak sends a message and closes a valve, although that is away at first"""
    (page, home), receiver = begin(scene), Receiver(scene)
    page.wish("Leak message", {"when.device": "Cellar", "kind": "A webhook", "url": receiver.url})
    page.click("Add action")
    page.fill({"then[0].notify": "ü" * 200, "then[1].device": "Mains", "then[1].value": "Closed"})
    equal(page.texts("[name=keep]"), [], "the choice not to keep trying")
    page.look_twice("form-first-channel")
    page.refused("Save rule", "then[0].notify", "use at most 255")
    page.fill({"then[0].notify": "Water at {device}"})
    page.save_rule("leak-message", "shows Leak, send “Water at {device}” and set Mains (Valve) to Closed.")
    home.report("mains/link", "offline")
    home.report("cellar/moisture", "ON")
    until(lambda: receiver.texts("alarm").count("Water at Cellar"), 1, "the rule's messages")
    home.report("mains/link", "online")
    home.awaits("mains/valve", "closed", seconds=60)


def low_battery(scene: Scene) -> None:
    """a channel is tested, gets low batteries with and without a rule, and shows when it fails"""
    (page, home), receiver = begin(scene), Receiver(scene)
    page.go("Settings", "Add channel")
    page.fill({"kind": "A webhook", "url": "my phone"})
    page.refused("Save channel", "url", "starts with https://")
    page.look_twice("channel-form")
    page.fill({"url": receiver.url})
    page.go("Save channel", "Send test")
    page.see("Last delivered")
    equal(len(receiver.texts("test")), 1, "the test messages")
    page.wish("Low battery", {"when.device": "Remote", "then.channel": "Phone"})
    page.save_rule("low-battery", "When Remote (Battery) falls below 25 %, send “Replace the battery.” to Phone.")
    home.report("remote/battery", 24)
    until(lambda: receiver.texts("message"), ["Replace the battery."], "the messages")
    home.report("cellar/battery", 4)
    expect("Cellar" in wait_for(lambda: receiver.texts("battery"), "an alert", 30)[0], "the alert names its device")
    receiver.status = 503
    page.go("Settings", "Send test")
    page.see("503", ".warning")
    page.look_twice("channels")
    page.click("Devices")
    page.see("Messages fail", ".attention")


def colour(scene: Scene) -> None:
    """a lamp turns red"""
    page, home = begin(scene)
    page.wish("Colour", {"when.device": "Cellar", "then.device": "Lamp"})
    page.click(None, "[aria-label=Red]")
    page.save_rule("colour", "to Red.")
    home.report("cellar/moisture", "ON")
    home.awaits(f"{LAMP}/rgb", "255,0,0")
    page.see("Last run: done")


def energy_per_day(scene: Scene) -> None:
    """consumption is shown per day of the home's zone and per month, across a reset of the counter"""
    module = Module(scene)
    # A zone where it is about noon, so that no day ends during the check.
    hours = 12 - datetime.now(UTC).hour
    midnight = module.now() // DAY * DAY - hours * HOUR
    past = {-47: 500, -25: 503, -23: 503, -12: 505, -11: 0, -1: 99, 1: 99}
    module.process.stop()
    with contextlib.closing(sqlite3.connect(module.data / "home.db")) as database, database:
        database.execute("INSERT INTO points (device, point) VALUES ('heater', 'sensor.energy')")
        database.executemany(
            "INSERT INTO readings (point, at, value) SELECT id, ?, ? FROM points WHERE point = 'sensor.energy'",
            [(midnight + hour * HOUR, float(value)) for hour, value in past.items()],
        )
    module.start()
    home, page = furnish(module), Phone(scene)
    home.report("heater/energy", 106)
    home.report("hall/illuminance", 340)
    page.enter(module)
    page.go("Settings", "Place")
    page.fill({"zone": "Atlantis"})
    page.refused("Save", "zone", "unknown")
    page.look_twice("place")
    page.fill({"zone": f"Etc/GMT{-hours:+}"})
    page.click("Save")
    page.see("Saved", "form")
    page.click("Energy")

    def amounts(within: str = "[data-meter=heater]") -> list[float]:
        return [float(text.split()[0]) for text in page.texts(f"{within} .periods .amount")]

    page.click(None, "[data-meter=heater] > button")
    until(amounts, [7, 101, 3], "the kWh of today and the two days before")
    page.fill({"meter.device": "Hall", "meter.point": "Illuminance"})
    until(lambda: amounts(".other-meter"), [40], "the rise of a number that is no counter")
    page.look_twice("energy")
    page.click("Per month")
    until(lambda: len(amounts()) < 3 and sum(amounts()), 111, "the kWh of the months")


def triggers(home: Household) -> dict[str, Any]:
    return {it["name"]: it["when"] for it in home.module.get("/api/rules")}


def night_schedule(scene: Scene) -> None:
    """a heater is on until a later time, and if it is away at the end, it goes off when it returns"""
    page, home = begin(scene)
    end = (datetime.now(LOCAL) + timedelta(seconds=75)).replace(second=0, microsecond=0)
    page.wish("Schedule", {"when.at": f"{end - timedelta(hours=1):%I%M%p}", "then.device": "Heater"})
    for box in ("[value=sat]", "[value=sun]", "[name=restore]"):
        page.click(None, box)
    page.fill({"until.at": f"{end:%I%M%p}"})
    page.save_rule("schedule", f"and {end:%H:%M}, turn on Heater. Undo that when it ends.")
    page.see("Last run: done", rule("schedule"))

    home.report("heater/link", "offline")
    time.sleep(max(0, (end - datetime.now(LOCAL)).total_seconds()))
    page.see("unavailable", rule("schedule"))
    home.report("heater/link", "online")
    home.awaits(HEATER, "ON", "OFF", seconds=60)


def switching_back(scene: Scene) -> None:
    """stored pairs, in which a second rule switches back, stay editable, and are paused and deleted as a whole"""
    page, home = Phone(scene), furnish(Module(scene))
    home.module.call("PUT", "/api/place", {"zone": ZONE, "latitude": 35.7, "longitude": 139.7})
    before = json.loads(STORED_PAIRS.read_text())
    for stored in before:
        home.module.call("PUT", f"/api/rules/{stored['name']}", stored, 201)

    page.enter(home.module)
    page.go("Rules")
    for name in (stored["name"] for stored in before if not stored["name"].startswith("thermostat")):
        page.click("Edit this part", f'[data-part="{name}"] a')
        page.click("Save rule")
    page.on_rule("thermostat", "Edit")
    page.click("Save rule")
    page.find(rule("lamp"))
    page.look_twice("rule-parts")
    equal(home.module.get("/api/rules"), before, "the pairs that were saved without a change")

    page.on_rule("warm", "Pause")
    page.see("Paused", rule("warm"))
    paused = [it["name"] for it in home.module.get("/api/rules") if it.get("paused")]
    equal(paused, ["warm", "warm-end", "warm-end-2"], "the paused rules")
    page.on_rule("warm", "Delete")
    page.click("Yes, delete")
    until(lambda: list(triggers(home)), [stored["name"] for stored in before[:-3]], "the remaining rules")


def pairs(scene: Scene) -> None:
    """the rules for two limits are saved whole or not at all, and their heater goes off when they are paused"""
    page, home = begin(scene)
    heat_between_limits(page, 19, 21)
    page.go("Save rule", "Edit")
    home.awaits(HEATER, "ON")
    before = home.module.get("/api/rules")
    page.fill({"off.above": 23, "on.for": 0.001})
    page.refused("Save rule", "on.for", "a second")
    equal(home.module.get("/api/rules"), before, "the rules after a refusal")

    page.go("Cancel", "Pause")
    home.awaits(HEATER, "ON", "OFF")
    page.see("Paused", ".tag")
    page.go("Delete", "Yes, delete")
    page.see("No rules yet.")


def editing(scene: Scene) -> None:
    """the forms lose no field, and replace no rule by accident"""
    page, home = begin(scene)
    module, warm = home.module, {"device": "hall", "point": "sensor.temperature"}
    module.call("PUT", "/api/place", {"zone": ZONE, "latitude": 35.7, "longitude": 139.7})
    module.call("PUT", "/api/scenes/dark", {"set": [LAMP_POINT | {"value": False}]}, 201)
    module.call("PUT", "/api/channels/a_b", {"ntfy": Receiver(scene).url, "token": "secret", "alerts": []}, 201)
    dim = {"device": "lamp", "point": "light.light.brightness", "value": 12.5}
    rules = {
        "basic": {"when": {**warm, "is": 0}, "then": dim},
        "basic-start": {"when": {**warm, "is": 1}, "then": dim},
        "moment": {
            "when": {"at": "07:30:15", "offset": -90_000, "days": ["tue", "sun"]},
            "if": [{"before": "sunset"}, {"after": "06:00"}, {"days": DAYS}, {**HEATER_POINT, "is": False}],
            "then": [{**LAMP_POINT, "toggle": True}, {"notify": " Up! ", "channel": "a_b"}, {"notify": "All"}],
            "paused": True,
        },
        "new": {"when": {**warm, "above": 40, "for": 1500}, "then": {"notify": "Hot"}, "keep": True},
        "window": {
            "when": {"after": "sunset", "before": "01:00", "days": ["sat", "sun"]},
            "then": [{"scene": "dark"}, {"device": "mains", "point": "valve.valve", "value": False}],
            "keep": True,
        },
    }
    for name, body in rules.items():
        module.call("PUT", f"/api/rules/{name}", body, 201)
    before = {path: module.get(f"/api/{path}") for path in ("rules", "channels")}
    page.click("Rules")
    for name in rules:
        page.on_rule(name, "Edit")
        page.click("Save rule")
    page.find(rule("basic"))
    page.look_twice("rule-kinds")
    page.wish("Sunset", {"then.device": "Lamp", "name": "Basic"})
    page.refused("Save rule", "name", "choose another name")
    page.go("Settings", "Edit", "Save channel")
    page.find("[data-name]")
    for path, entries in before.items():
        for entry, wanted in zip(module.get(f"/api/{path}"), entries, strict=True):
            equal(entry, wanted, "an entry that was saved without a change")


def loop(scene: Scene) -> None:
    """a rule that was stopped for a loop is on the overview, and can be resumed"""
    page, home = begin(scene)
    for name, value in [("on", True), ("off", False)]:
        body = {"when": {**HEATER_POINT, "is": not value}, "then": {**HEATER_POINT, "value": value}}
        home.module.call("PUT", f"/api/rules/{name}", body | {"if": [{**LAMP_POINT, "is": False}]}, 201)
    home.report(HEATER, "ON")
    page.click("Rule stopped", ".notice b")
    page.see("Stopped", ".tag")
    page.look_twice("rule-stopped")
    page.click("Resume")
    until(lambda: "Stopped" in page.texts(".heading .tag"), False, "a rule is shown as stopped")


def through_provider(scene: Scene) -> None:
    """a rule that is made at a provider acts at home, and shows its runs"""
    page, provider = Phone(scene), Single(scene)
    module = Module(scene, "--provider", add_home(provider, "smith")["token"])
    home = furnish(module)
    until(lambda: provider.request("GET", "/api/devices/cellar", key=module.key)[0], 200, "the provider's devices", 60)
    page.enter(provider, module.key)
    toggle_lamp(page, home)
    module.process.stop()
    page.see("The last runs are unknown.", seconds=90)
    page.look_twice("provider-rules")


if __name__ == "__main__":
    wishes = [button, two_limits, evening_scene, motion_light, schedule, sunset, leak_message, low_battery, colour]
    forms = [decimal_commas, switching_back, pairs, editing]
    main(*wishes, energy_per_day, night_schedule, *forms, loop, through_provider)

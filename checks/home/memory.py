#!/usr/bin/env -S python3 -B
"""Makes automations that remember, undo and fail safely in Chromium at 390 pixels, and sees each of them happen.

The variable HOME_PICTURES names a folder that keeps a picture of each step.
"""
# programs: hearsay-home
# needs: apt:chromedriver=chromium-driver isolated
# minutes: 4

import time
from collections.abc import Mapping
from typing import Any

from home.automations import (
    HEATER,
    HEATER_POINT,
    LAMP,
    LAMP_POINT,
    ZONE,
    Phone,
    Receiver,
    begin,
    heat_between_limits,
    press,
    rule,
)
from home.browser import card
from home.scene import BULB, HOUR, SWITCH, Entity, Household, Module, detector, functions, measure
from lib.harness import Scene, equal, expect, main, until
from provider.roles import Single, add_home

SET_POINT = "radiator/climate/temperature"
HEATING = {**functions("mode", "temperature"), "modes": ["off", "heat"], "min_temp": 5}
# The time in which a command or a message that must not come would have come.
QUIET = 2.5

# The next PUT whose address ends with the first argument reaches the module, but its response is lost.
LOSE_RESPONSE = """const [ending, realFetch] = [arguments[0], fetch]
    window.fetch = async (path, options) => {
        const response = await realFetch(path, options)
        if (options.method !== 'PUT' || !path.endsWith(ending)) return response
        window.fetch = realFetch
        throw new TypeError('Failed to fetch')
    }"""


def names(module: Module, route: str) -> list[str]:
    return [entry["name"] for entry in module.get(f"/api/{route}")]


def seconds(field: str, amount: int) -> dict[str, object]:
    return {field: amount, f"{field}.unit": "seconds"}


def stays(home: Household, entity: str, *payloads: str) -> None:
    time.sleep(QUIET)
    equal(home.got(entity), list(payloads), f"the commands for {entity}, of which no further one is due")


def set_by_hand(page: Phone, device: str, value: bool) -> None:
    page.click("Devices")
    page.click(None, f"{card(device)} [role=switch][aria-checked={str(not value).lower()}]")
    page.find(f"{card(device)} [aria-checked={str(value).lower()}][aria-busy=false]")


def washer(scene: Scene) -> None:
    """one message when the washer has run and gone idle, and none for its door lamp"""
    (page, home), receiver = begin(scene), Receiver(scene)
    module = home.module
    home.add("washer", SWITCH, measure("power", 0, "W"))
    page.see("Washer")

    page.wish("Appliance finished", {"busy.device": "Washer", "name": "Стирка", "kind": "A webhook"})
    page.fill({"url": receiver.url, **seconds("idle.for", 3), "busy.for": 0.001})
    page.refused("Save rule", "busy.for", "a second")
    equal(names(module, "rules") + names(module, "virtual"), [], "what a refused form leaves")
    page.fill(seconds("busy.for", 1))
    page.run(LOSE_RESPONSE, "/rule")
    page.click("Save rule")
    page.see("Save again", ".problem")
    page.look_twice("form-unfinished")
    page.save_rule("rule", "send “Washer has finished.”")
    equal(names(module, "rules"), ["rule", "rule-start"], "the rules after a retry")
    equal(names(module, "virtual"), ["rule-running"], "the virtual points after a retry")
    equal(page.texts("[data-rule] h2"), ["Стирка"], "the titles")

    def draw(*phases: tuple[float, float]) -> None:
        for watts, duration in phases:
            home.report("washer/power", watts)
            time.sleep(duration)

    door_lamp = [(8, 2), (0.4, 4)]
    draw(*door_lamp, (1900, 2), (2, 1), (350, 3))
    equal(receiver.texts("message"), [], "the messages for the door lamp and for a pause")
    draw((0.4, 0))
    until(lambda: receiver.texts("message"), ["Washer has finished."], "the messages after a run")
    draw(*door_lamp)
    equal(len(receiver.texts("message")), 1, "the messages after the door has been opened")

    page.click("Edit")
    page.fill({"then[0].notify": "Hang it up", "name": "Wäsche"})
    page.click("Save rule")
    page.see("Wäsche", rule("rule"))
    draw((1900, 2), (0.4, 0))
    until(lambda: receiver.texts("message")[1:], ["Hang it up"], "the messages after a second run")
    page.look_twice("washer")
    page.click("Logbook")
    page.see("by the rule “Wäsche”")
    page.go("Rules", "Delete", "Yes, delete")
    page.see("No rules yet.")
    equal(names(module, "virtual"), [], "the virtual points without the rule")


def windows(scene: Scene) -> None:
    """the heating is off while any window of a room is open, and then has its former set-point"""
    page, home = begin(scene)
    home.add("radiator", Entity("climate", "climate", None, HEATING))
    home.report(SET_POINT, 21.5)
    for device, room in {"left": "Küche", "right": "Küche", "skylight": "Attic"}.items():
        home.add(device, detector("window"))
        page.find(card(device))
        home.module.call("PATCH", f"/api/devices/{device}", {"room": room})
    page.see("Attic", ".room > h2")

    page.wish("Open window", {"when.room": "Küche", "then.device": "Radiator", "name": "Heizung Küche"})
    page.save_rule("heizung-kuche", "While either Left (Window) shows Open or Right (Window) shows Open, set Radiator")
    page.see("Heizung Küche", "[data-rule] h2")
    home.report("skylight/window", "ON")
    stays(home, SET_POINT)

    home.report("left/window", "ON")
    home.awaits(SET_POINT, "5")
    home.report("right/window", "ON")
    home.report("left/window", "OFF")
    stays(home, SET_POINT, "5")
    page.look_twice("windows")
    home.report("right/window", "OFF")
    home.awaits(SET_POINT, "5", "21.5")

    # A person's later change stands.
    home.report("right/window", "ON")
    home.awaits(SET_POINT, "5", "21.5", "5")
    page.click("Devices")
    page.see("5\u00a0°C", f"{card('radiator')} .value")
    page.click(None, f"{card('radiator')} [aria-label=More]")
    home.awaits(SET_POINT, "5", "21.5", "5", "6")
    home.report("right/window", "OFF")
    stays(home, SET_POINT, "5", "21.5", "5", "6")


def fan(scene: Scene) -> None:
    """a fan follows the difference of two humidities"""
    page, home = begin(scene)
    home.add("bath", measure("temperature", 23, "°C"), measure("humidity", 57, "%"))
    home.add("bedroom", measure("humidity", 50, "%"))
    home.add("fan", Entity("fan", "fan", "OFF"))
    page.find(card("fan"))

    page.wish("Humidity fan", {"inputs[0].device": "Bath", "inputs[1].device": "Bedroom"})
    page.look_twice("form-difference")
    page.click("Create and continue")
    page.fill({"then.device": "Fan"})
    page.save_rule("humidity-fan", "When Humidity difference is above 10 %")

    # On a damp day both rooms are humid, and the fan would not help.
    for bath, bedroom in [(59, 53), (62, 56), (65, 59), (68, 62), (71, 65), (74, 68), (77, 71)]:
        home.report("bath/humidity", bath)
        home.report("bedroom/humidity", bedroom)
    stays(home, "fan/fan")
    home.report("bath/humidity", 90)
    home.awaits("fan/fan", "ON")
    home.report("bath/humidity", 79)
    stays(home, "fan/fan", "ON")
    home.report("bath/humidity", 75)
    home.awaits("fan/fan", "ON", "OFF")

    page.visit("virtual:humidity-difference")
    page.see("Bath (Humidity) minus Bedroom (Humidity).")
    page.find(".chart canvas")
    page.look_twice("virtual-device")
    page.go("Change this virtual point", "Cancel", "Delete", "Yes, delete")
    page.see("Humidity fan", ".problem")


def follow_away(page: Phone, home: Household) -> None:
    page.wish("Follow a mode", {})
    page.look_twice("form-mode")
    page.click("Create and continue")
    page.fill({"then.device": "Lamp"})
    page.click("Add action")
    page.fill({"then[1].device": "Porch", "then[1].value": "Off"})
    page.save_rule("follow-a-mode", "While Away shows On, turn off Lamp and turn off Porch.")

    set_by_hand(page, "lamp", True)
    set_by_hand(page, "virtual:away", True)
    home.awaits(LAMP, "ON", "OFF")
    page.look_twice("away")


def away(scene: Scene) -> None:
    """lights go off with "away", and only those that were on return, even after a restart"""
    page, home = begin(scene)
    home.add("porch", BULB)
    page.find(card("porch"))
    follow_away(page, home)

    module = home.module
    module.process.stop()
    module.start()
    home = Household(module)
    for device in ("lamp", "porch"):
        home.add(device, BULB)
    page.enter(module)
    set_by_hand(page, "virtual:away", False)
    home.awaits(LAMP, "ON")
    expect("ON" not in home.got("porch/light"), "a light that was off stays off")

    page.wish("Follow a mode", {})
    page.click("Use “Away”", ".wishes b")
    page.find('[name="then.device"]')
    equal(names(module, "virtual"), ["away"], "the virtual points")


def away_through_provider(scene: Scene) -> None:
    """and all that can be made and used at a provider"""
    page, provider = Phone(scene), Single(scene)
    module = Module(scene, "--provider", add_home(provider, "smith")["token"])
    home = Household(module)
    for device in ("lamp", "porch"):
        home.add(device, BULB)
    until(lambda: provider.request("GET", "/api/devices/porch", key=module.key)[0], 200, "the provider's devices", 60)

    page.enter(provider, module.key)
    follow_away(page, home)
    set_by_hand(page, "virtual:away", False)
    home.awaits(LAMP, "ON", "OFF", "ON")


def lost_probe(scene: Scene) -> None:
    """a heater goes off when its probe falls silent, and on again when that returns"""
    page, home = begin(scene)
    heat_between_limits(page, 19, 21)
    page.click("Save rule")
    home.awaits(HEATER, "ON")

    home.module.call("PATCH", "/api/devices/hall", {"points": {"sensor.temperature": {"silence_max": 10_000}}})
    home.awaits(HEATER, "ON", "OFF")
    page.see("Failing", rule("two-limits"))
    page.look_twice("probe-lost")
    home.report("hall/temperature", 17)
    home.awaits(HEATER, "ON", "OFF", "ON")


def own_safe_value(scene: Scene) -> None:
    """a rule gives its lamp the safe value that it states when it is paused"""
    page, home = begin(scene)
    page.wish("My own rule", {"when.device": "Hall", "when.point": "Illuminance", "when.above": 100})
    page.fill({"then.device": "Lamp", "then.value": "On"})
    page.click(None, "[name=has_safe]")
    page.save_rule("my-own-rule", "turn on Lamp. The safe value is Off.")
    home.awaits(LAMP, "ON")
    page.click("Pause")
    home.awaits(LAMP, "ON", "OFF")


def mirror(scene: Scene) -> None:
    """a lamp follows a switch, however quickly that changes, in the chosen months"""
    page, home = begin(scene)
    page.wish("Follow a value", {"when.device": "Heater", "then.device": "Lamp", "then.from.device": "Heater"})
    page.click("Add condition")
    page.fill({"if[0]": "It is between two times"})
    page.fill({"if[0].after.kind": "Start of the day", "if[0].before.kind": "End of the day"})
    page.click("Only in some months")
    other_month = (time.gmtime().tm_mon + 5) % 12 + 1
    page.click(None, f'[name="if[0].months"][value="{other_month}"]')
    page.save_rule("follow-a-value", "set Lamp to the value of Heater.")
    months = [month for month in range(1, 13) if month != other_month]
    equal(home.module.get("/api/rules")[0]["if"], [{"months": months}], "the rule's conditions")

    for state in ("ON", "OFF", "ON"):
        home.report(HEATER, state)
    home.awaits(LAMP, "ON", "OFF", "ON")


def other_heater(scene: Scene) -> None:
    """rules that get another heater turn the former one off"""
    page, home = begin(scene)
    home.add("stove", SWITCH)
    page.find(card("stove"))
    heat_between_limits(page, 19, 21)
    page.click("Save rule")
    home.awaits(HEATER, "ON")

    page.click("Edit")
    page.fill({"then.device": "Stove"})
    page.click("Save rule")
    home.awaits("stove/switch", "ON")
    # The two rules are saved one after the other, and the former heater may switch in between.
    time.sleep(QUIET)
    equal(home.got(HEATER)[-1], "OFF", "the former heater's last command")


def window_and_limits(scene: Scene) -> None:
    """rules for two limits do not heat against an open window"""
    page, home = begin(scene)
    home.add("skylight", detector("window"))
    home.report("hall/temperature", 20)
    page.find(card("skylight"))
    heat_between_limits(page, 19, 21)
    page.click("Save rule")
    page.find(rule("two-limits"))
    page.wish("Open window", {"when.any[0].device": "Skylight", "then.device": "Heater"})
    page.save_rule("open-window", "Other rules wait until then.")

    home.report("skylight/window", "ON")
    home.awaits(HEATER, "OFF")
    home.report("hall/temperature", 16)
    stays(home, HEATER, "OFF")
    home.report("skylight/window", "OFF")
    home.awaits(HEATER, "OFF", "ON")


def dimmer(scene: Scene) -> None:
    """two buttons dim a lamp by steps, and quick presses all count"""
    page, home = begin(scene)
    home.add("remote", Entity("event", "action", None, {"event_types": ["toggle", "arrow_down", "arrow_up"]}))
    home.add("lamp", Entity("light", "light", "ON", {**functions("brightness"), "brightness_scale": 100}))
    home.report(f"{LAMP}/brightness", 50)
    page.see("50\u00a0%", card("lamp"))

    page.wish("Dimmer", {"up.device": "Remote", "then.device": "Lamp"})
    page.save_rule("dimmer", "lower Lamp (Light brightness) by 10 %.")
    for kind in ("arrow_up", "arrow_up", "arrow_down"):
        press(home, kind)
        time.sleep(0.2)
    home.awaits(f"{LAMP}/brightness", "60", "70", "60")

    page.click("Edit")
    page.fill({"then.step": 45})
    page.click("Save rule")
    page.see("by 45", rule("dimmer"))
    press(home, "arrow_up")
    home.awaits(f"{LAMP}/brightness", "60", "70", "60", "100")


def several_triggers(scene: Scene) -> None:
    """each of several triggers runs a rule, but not within its shortest time between runs"""
    page, home = begin(scene)
    page.wish("My own rule", {"when.device": "Remote", "when.point": "Action single"})
    page.fill({"then.device": "Heater", "then.value": "The opposite (toggle)"})
    page.click("Add trigger")
    page.fill({"when[1]": "A device is lost", "when[1].device": "Hall", "when[1].point": "Temperature"})
    page.fill(seconds("min_interval", 4))
    page.save_rule("my-own-rule", "or when Hall (Temperature) is lost, toggle Heater. At most once in 4 seconds.")

    home.report("hall/temperature", 18)
    home.module.call("PATCH", "/api/devices/hall", {"points": {"sensor.temperature": {"silence_max": 10_000}}})
    home.awaits(HEATER, "ON")
    time.sleep(1.5)
    press(home)
    stays(home, HEATER, "ON")
    time.sleep(0.5)
    press(home)
    home.awaits(HEATER, "ON", "OFF")


def add_virtual(page: Phone, title: str, kind: str, fields: Mapping[str, object]) -> None:
    page.click("Add virtual point")
    page.fill({"name": title, "kind": kind, **fields})
    page.look_twice(f"virtual-{kind.split()[0].lower()}")
    page.click("Save")
    page.see(title, "[data-name] h2")


def virtual_points(scene: Scene) -> None:
    """virtual points of each sort are made, used on the overview, renamed and deleted"""
    page, home = begin(scene)
    module = home.module
    home.add("oven", measure("power", 2000, "W"))
    page.find(card("oven"))
    page.go("Rules", "Virtual points")

    add_virtual(page, "Режим", "Mode", {"options[2]": "Ночь"})
    add_virtual(page, "Στόχος", "Number", {"min": 15, "max": 25, "step": 0.5, "initial": 20, "unit": "°C"})
    add_virtual(page, "Oven energy", "Energy from power", {"inputs[0].device": "Oven"})
    add_virtual(page, "Anything", "Any", {"inputs[0].device": "Hall", "inputs[1].device": "Cellar"})
    page.click("Add virtual point")
    page.fill({"name": "режим", "kind": "Formula", "template": "a <", "type": "Yes or no"})
    page.fill({"inputs[0].device": "Hall", "inputs[0].point": "Temperature", "inputs[1].device": "Στόχος"})
    page.refused("Save", "name", "choose another name")
    page.fill({"name": "Too cold"})
    page.refused("Save", "template", "incomplete")
    page.fill({"template": "a < b - 3"})
    page.look_twice("virtual-formula")
    page.click("Save")
    page.see("where a is Hall (Temperature) and b is Στόχος.")
    page.look_twice("virtual-points")

    page.click("Devices")
    page.see("No", f"{card('virtual:too-cold')} .value")
    for _ in range(2):
        page.click(None, f"{card('virtual:virtual-point_2')} [aria-label=More]")
    page.see("21\u00a0°C", f"{card('virtual:virtual-point_2')} .value")
    page.see("Yes", f"{card('virtual:too-cold')} .value")
    page.click("Ночь", f"{card('virtual:virtual-point')} option")
    until(lambda: module.value("virtual:virtual-point", "value"), "Ночь", "the mode")
    page.look_twice("virtual-overview")

    before = module.get("/api/virtual")
    page.go("Rules", "Virtual points")
    for entry in before:
        page.click("Edit", f'[data-name="{entry["name"]}"] button')
        page.click("Save")
    page.click(None, "[aria-label='Edit Anything']")
    equal(module.get("/api/virtual"), before, "the points that were saved without a change")
    page.fill({"name": "Etwas ist los"})
    page.click("Save")
    page.click(None, "[aria-label='Delete Etwas ist los']")
    page.click("Yes, delete")
    until(lambda: "anything" in names(module, "virtual"), False, "the deleted point is listed")


def faulty_formula(scene: Scene) -> None:
    """a formula that gives no value says why, until it is corrected"""
    page, home = begin(scene)
    page.go("Rules", "Virtual points")
    inputs = {"inputs[0].device": "Hall", "inputs[0].point": "Temperature", "inputs[1].device": "Cellar"}
    add_virtual(page, "Thaw", "Formula", {"template": "a > -10", **inputs})
    page.see("has no value", "[data-name=thaw] .warning", seconds=3)
    reason = home.module.skipped()["virtual:thaw"]
    page.see(reason[1:], "[data-name=thaw] .warning")
    page.look_twice("faulty-formula")

    page.click("Value and history")
    page.find(".back")
    page.see(reason[1:], ".warning")
    page.click("Change this virtual point")
    page.fill({"type": "Yes or no"})
    page.click("Save")
    page.see("Yes", "[data-name=thaw] .value")
    equal(page.texts(".warning"), [], "the warnings after the correction")


def rules_of_every_shape() -> dict[str, dict[str, Any]]:
    warm = {"device": "hall", "point": "sensor.temperature"}
    motion = {"device": "hall", "point": "binary_sensor.motion"}
    button = {"device": "remote", "point": "event.action.single", "is": True}
    dim = {"device": "lamp", "point": "light.light.brightness"}
    off = {**HEATER_POINT, "value": False}
    return {
        "triggers": {
            "title": "<b>Всё</b> {{ 6*7 }}",
            "when": [
                button,
                {**warm, "lost": True, "for": 1500},
                {"any": [{**warm, "above": 30}, {**motion, "lost": True}], "for": HOUR},
                {"at": "sunrise", "offset": 60_000, "days": ["mon"]},
            ],
            "if": [{"any": [{"after": "22:00"}, {**motion, "is": False}]}, {**warm, "lost": False}],
            "then": [{**dim, "step": -2.5}, {**dim, "step": 10}],
            "min_interval": 250,
        },
        "press": {"when": button, "then": {**LAMP_POINT, "toggle": True}},
        "press-down": {"when": button, "then": {**dim, "step": -5}, "min_interval": 0},
        "night": {
            "when": {"after": "sunset", "before": "01:00"},
            "then": [off, {"device": "mains", "point": "valve.valve", "value": False}],
            "keep": True,
            "restore": True,
            "linger": 90_000,
            "priority": True,
            "paused": True,
        },
        "cold": {"when": {**warm, "below": 5}, "then": {**off, "value": True}, "safe": False},
        "copy": {
            "when": {**motion, "changes": True},
            "if": [{"after": "06:00", "months": [1, 11, 12]}],
            "then": {**LAMP_POINT, "from": motion},
        },
        "gone": {"when": {"any": [{**motion, "is": True}, {"days": ["sun"]}]}, "then": off, "keep": True},
    }


def editing(scene: Scene) -> None:
    """the form loses no part of a rule"""
    page, home = begin(scene)
    module, rules = home.module, rules_of_every_shape()
    module.call("PUT", "/api/place", {"zone": ZONE, "latitude": 35.7, "longitude": 139.7})
    for name, body in rules.items():
        module.call("PUT", f"/api/rules/{name}", body, 201)
    before = module.get("/api/rules")

    page.click("Rules")
    for name in rules:
        page.on_rule(name, "Edit")
        page.find("[name=name]")
        page.look_twice(f"shape-{name}")
        page.click("Save rule")
    page.see("<b>Всё</b> {{ 6*7 }}", f"{rule('triggers')} h2")
    page.look_twice("shapes")
    page.use_colours("dark")
    page.look_twice("shapes-dark")

    for saved, wanted in zip(module.get("/api/rules"), before, strict=True):
        equal(saved, wanted, "a rule that was saved without a change")


if __name__ == "__main__":
    automations = [washer, windows, fan, away, away_through_provider]
    heaters = [lost_probe, other_heater, window_and_limits]
    options = [own_safe_value, mirror, dimmer, several_triggers]
    main(*automations, *heaters, *options, virtual_points, faulty_formula, editing)

#!/usr/bin/env -S python3 -B
"""Uses the overview and the pages of 40 devices with many settings in Chromium, and installs the web UI.

The variable HOME_PICTURES names a folder that keeps a picture of each step.
"""
# programs: hearsay-home
# needs: apt:chromedriver=chromium-driver isolated
# minutes: 2

import time

from home.automations import Receiver
from home.browser import Page, card
from home.scene import (
    BATTERY,
    BULB,
    BUTTON,
    ENERGY,
    SWITCH,
    VALVE,
    Entity,
    Household,
    Module,
    Plug,
    detector,
    functions,
    measure,
)
from lib.browser import HEIGHT, NARROW
from lib.harness import Scene, equal, expect, main, until

CONFIG, DIAGNOSTIC = {"entity_category": "config"}, {"entity_category": "diagnostic"}
POWER, TEMPERATURE = measure("power", 12, "W"), measure("temperature", 21.5, "°C")
MOTOR = {"position_topic": "~/position", "set_position_topic": "~/position/set"}
HEATING = {**functions("mode", "temperature"), "modes": ["off", "heat"], "current_temperature_topic": "~/current"}
BOLT = {"payload_lock": "LOCKED", "payload_unlock": "UNLOCKED"}


def switches(*names: str) -> list[Entity]:
    return [Entity("switch", name, "OFF") for name in names]


def numbers(*names: str) -> list[Entity]:
    return [Entity("number", name, 10) for name in names]


# Every device has these.
COMMON = [
    Entity("select", "power_on_behavior", "off", {"options": ["off", "on", "previous"], **CONFIG}),
    Entity("button", "identify", None, CONFIG),
    Entity("text", "label", "none", CONFIG),
    Entity("sensor", "linkquality", 120, {"unit_of_measurement": "lqi", **DIAGNOSTIC}),
    Entity("update", "firmware", {"installed_version": "1.0", "latest_version": "1.1"}, CONFIG),
]
ROOMS = ["bedroom", "hall", "kitchen", "office", "utility"]
# For each model: its rooms, the entities for its card, and others. Few of the others have a category.
MODELS = {
    "lamp": (ROOMS, [BULB], [*switches("do_not_disturb"), *numbers("fade")]),
    "plug": (ROOMS, [SWITCH, POWER, ENERGY], [Entity("lock", "child_lock", "UNLOCKED"), *numbers("countdown")]),
    "radiator": (
        ROOMS,
        [Entity("climate", "climate", None, HEATING)],
        [BATTERY, *switches("child_lock", "window_detection", "boost"), *numbers("eco_temperature", "calibration")],
    ),
    "window": (ROOMS, [detector("window")], [BATTERY]),
    "thermometer": (ROOMS[:4], [TEMPERATURE, measure("humidity", 48, "%")], [BATTERY, *switches("show_smiley")]),
    "blind": (ROOMS[:3], [Entity("cover", "cover", None, MOTOR)], switches("motor_reversal", "calibration")),
    "presence": (ROOMS[:2], [detector("occupancy")], [*numbers("far", "near", "hold", "gain"), *switches("learning")]),
    "relay": (ROOMS[:2], switches("switch_l1", "switch_l2"), [*switches("interlock"), *numbers("pulse_1", "pulse_2")]),
    "remote": (["hall"], [BUTTON], [BATTERY, *numbers("hold_time")]),
    "door": (["hall"], [Entity("lock", "lock", "LOCKED", BOLT)], [BATTERY, *switches("auto_relock")]),
    "fan": (["office"], [Entity("fan", "fan", "OFF", functions("percentage"))], switches("ionizer")),
    "moods": (["office"], [Entity("scene", "relax")], []),
    "breaker": (
        ["utility"],
        [SWITCH, POWER],
        [*numbers("over_current", "over_voltage", "under_voltage", "overheat"), *switches("over_current_breaker")],
    ),
    "tap": (["utility"], [VALVE], numbers("litres")),
    "water": (["kitchen", "utility"], [detector("moisture")], [BATTERY]),
}
FURTHER_STATES: dict[str, dict[str, object]] = {
    "lamp": {"light/brightness": 200},
    "radiator": {"climate/mode": "heat", "climate/temperature": 21, "climate/current": 19.5},
    "blind": {"cover/position": 100},
    "fan": {"fan/percentage": 30},
}
SHOWN = {f"{room}-{model}": shown for model, (rooms, shown, _) in MODELS.items() for room in rooms}
# The fortieth device has only a MAC address, so the API has a device for each of its entities.
BOX = {"device": {"connections": [["mac", "02:00:00:00:00:01"]], "name": "Weather box"}}

ENTITIES_ON_CARDS = """return Object.fromEntries([...document.querySelectorAll('[data-device]')].map(card => [
    card.dataset.device, [...new Set([...card.querySelectorAll('.point')].map(it => it.dataset.point.split('.')[1]))]
]))"""

IS_IN_SIGHT = """const { x, y, width, height } = arguments[0].getBoundingClientRect()
    return scrollY === 0 && arguments[0].contains(document.elementFromPoint(x + width / 2, y + height - 2))"""

# The page gets the points as a module without traits describes them.
WITHOUT_TRAITS = """const parse = JSON.parse, traits = ['component', 'class', 'category', 'counter', 'alert']
    JSON.parse = text => parse(text, (key, value) => traits.includes(key) ? undefined : value)
    Response.prototype.json = async function () { return JSON.parse(await this.text()) }"""


def furnish(scene: Scene) -> Household:
    home = Household(module := Module(scene))
    for model, (rooms, shown, others) in MODELS.items():
        for room in rooms:
            home.add(f"{room}-{model}", *shown, *others, *COMMON)
            for entity, state in FURTHER_STATES.get(model, {}).items():
                home.report(f"{room}-{model}/{entity}", state)
    home.add("box-a", measure("temperature", 4, "°C", **BOX))
    home.add("box-b", measure("humidity", 80, "%", **BOX))
    until(lambda: module.value("box-b", "sensor.humidity"), 80, "the last device")
    # Without a channel, the overview would warn that alarms reach nobody.
    module.call("PUT", "/api/channels/hook", {"webhook": Receiver(scene).url}, 201)
    for device in SHOWN:
        module.call("PATCH", f"/api/devices/{device}", {"room": device.split("-")[0].capitalize()})
    equal(module.skipped(), {}, "skipped messages")
    return home


def point(name: str) -> str:
    return f'[data-point="{name}"]'


def read_cards(page: Page) -> None:
    wanted = {device: [entity.name for entity in shown] for device, shown in SHOWN.items()}
    until(lambda: len(page.texts(".device")), 40, "the number of cards")
    for device, entities in page.run(ENTITIES_ON_CARDS).items():
        equal(entities, wanted.get(device, ["temperature", "humidity"]), f"the card of {device}")
    for device, word in {"hall-window": "Closed", "utility-water": "Dry", "hall-door": "Locked"}.items():
        equal(page.text(f"{card(device)} .value"), word, f"the state of {device}")
    equal(page.texts(".notice"), [], "notices while all is well")


def raise_alarm(page: Page, home: Household) -> None:
    for room in ROOMS[:2]:
        home.report(f"{room}-window/battery", 4)
    home.report("office-plug/link", "offline")
    home.report("utility-water/moisture", "ON")
    wanted = ["Leak", "Battery 4\u00a0%", "Battery 4\u00a0%", "Not responding"]
    until(lambda: page.texts(".notice b"), wanted, "the notices")
    page.see("Utility water", ".alarms")
    expect(page.run(IS_IN_SIGHT, page.find(".notice")), "the leak is on the first screen")


def first_screen(scene: Scene) -> None:
    """among 40 devices, each card has its main function and a leak is on the first screen"""
    home, page = furnish(scene), Page(scene, NARROW)
    page.enter(home.module)
    read_cards(page)
    raise_alarm(page, home)
    page.look_twice("forty")
    page.touch(".notice")
    page.see("Utility water", "h1")
    page.click("Devices")
    home.report("hall-door/lock", "JAMMED")
    until(lambda: page.texts(".alarms b"), ["Leak", "Jammed"], "the alarms")
    home.report("utility-water/moisture", "OFF")
    until(lambda: page.texts(".alarms b"), ["Jammed"], "the remaining alarms")


def favourites(scene: Scene) -> None:
    """40 devices take less than four screens of a phone, and favourites come first, with all their controls"""
    home, page = furnish(scene), Page(scene, NARROW)
    page.enter(home.module)
    read_cards(page)
    height = page.run("return document.documentElement.scrollHeight")
    print(f"   40 devices take {height} pixels")
    expect(height < 4 * HEIGHT, f"the overview is {height} pixels high")

    for device in ("utility-lamp", "office-radiator", "box-a"):
        page.visit(device)
        page.click("Favourite")
        page.find(".favourite [aria-pressed=true]")
    page.look_twice("favourite")
    page.click("Devices")
    page.order("/refresh", {})
    wanted = ["Office radiator", "Utility lamp", "Weather box"]
    until(lambda: page.texts(".room:first-of-type h3"), wanted, "the first cards")
    page.click(None, f"{card('utility-lamp')} [type=range]")
    until(lambda: len(home.got("utility-lamp/light/brightness")), 1, "the commands of a favourite's slider")
    page.look_twice("favourites")
    page.use_colours("dark")
    page.look_twice("favourites-dark")

    page.visit("box-a")
    page.click("Favourite")
    page.click("Devices")
    until(lambda: page.texts(".room:first-of-type h3"), wanted[:2], "the remaining favourites")


def without_traits(scene: Scene) -> None:
    """the same holds for points without traits"""
    home, page = furnish(scene), Page(scene, NARROW)
    page.devtools("Page.addScriptToEvaluateOnNewDocument", source=WITHOUT_TRAITS)
    page.enter(home.module)
    read_cards(page)
    raise_alarm(page, home)


def taps(scene: Scene) -> None:
    """a tap on every control of the overview reaches every main function, and no setting"""
    home, page = furnish(scene), Page(scene, NARROW)
    page.enter(home.module)
    read_cards(page)
    equal(page.texts(".device form"), [], "controls that take more than a tap")
    for control in page.run("return [...document.querySelectorAll('.device :is(button, input, option)')]"):
        page.run("arguments[0].scrollIntoView({ block: 'center' })", control)
        page.act(control, "click", {})
    page.click("Yes, unlock")
    passive = ("sensor", "binary_sensor", "event")
    wanted = {(device, it.name) for device, shown in SHOWN.items() for it in shown if it.kind not in passive}
    # A slider sends after a pause.
    time.sleep(1)
    until(lambda: wanted ^ {tuple(to.split("/")[:2]) for to, _ in home.commands}, set(), "missing or further targets")
    page.write(search="overheat")
    page.see("Overheat", card("utility-breaker"))
    equal(page.texts(f"{point('number.overheat')} :is(button, input)"), [], "controls of a setting that a search finds")


def device_pages(scene: Scene) -> None:
    """a device's page has its settings, its colour and its events; a group is one device"""
    home, page = furnish(scene), Page(scene, NARROW)
    page.enter(home.module)
    page.visit("utility-breaker")
    page.go("Settings (8)", "Diagnostics (4)")
    page.see("Update available", point("update.firmware"))
    page.act(page.reach(f"{point('text.label')} input"), "value", {"text": "Oven\ue007"})
    home.awaits("utility-breaker/label", "Oven")
    equal(page.texts("[type=range]"), [], "sliders for thresholds")
    page.act(page.reach(f"{point('number.overheat')} input"), "value", {"text": "85\ue007"})
    home.awaits("utility-breaker/overheat", "85")
    page.look_twice("breaker")
    page.visit("hall-lamp")
    page.click(None, "[aria-label=Blue]")
    page.see("Confirmed: Blue")
    home.awaits("hall-lamp/light/rgb", "0,0,255")
    page.look_twice("colour")
    page.visit("hall-radiator")
    page.look_twice("radiator")
    page.click("Devices")
    home.report("hall-remote/action", {"event_type": "single"})
    page.see("Triggered", card("hall-remote"))
    page.click("Weather box")
    page.fill({"name": "Balcony", "room": "Outside"})
    page.click("Save")
    page.see("Saved", "form")
    page.see("Balcony", "h1")
    equal([home.module.get(f"/api/devices/box-{it}")["room"] for it in "ab"], ["Outside"] * 2, "the members' rooms")
    page.go("Delete", "Yes, delete")
    until(lambda: len(page.texts("[data-device]")), 39, "the cards without the group")


def useless_choices(scene: Scene) -> None:
    """a lamp's effects are offered once, and a preset that the device does not list is not offered"""
    home, page = Household(Module(scene)), Page(scene, NARROW)
    effects, presets = ["blink", "breathe"], ["manual", "schedule"]
    lamp = Entity("light", "light", "OFF", {**functions("effect"), "effect_list": effects})
    home.add("lamp", lamp, Entity("select", "effect", "blink", {"options": effects}))
    heating = {**HEATING, **functions("preset_mode"), "preset_modes": presets}
    home.add("radiator", Entity("climate", "climate", None, heating))
    home.report("radiator/climate/preset_mode", "manual")
    until(lambda: home.module.value("radiator", "climate.climate.preset"), "manual", "the preset")
    page.enter(home.module)

    page.visit("lamp")
    page.click("Settings (1)")
    page.click("blink", f"{point('light.light.effect')} option")
    home.awaits("lamp/light/effect", "blink")
    equal(page.texts(point("select.effect")), [], "the second control for the effects")

    page.visit("radiator")
    offered = f"{point('climate.climate.preset')} option:enabled"
    until(lambda: page.texts(offered), ["Manual", "Schedule"], "the presets")


def tuning(scene: Scene) -> None:
    """the owner sets and clears a point's name, type and unit, and gives a slow device more time"""
    home, page = Household(Module(scene)), Page(scene, NARROW)
    home.add("meter", Entity("sensor", "count", 142))
    slow = Plug(home.module)
    page.enter(home.module)
    page.visit("meter")
    page.click("Edit")
    page.fill({"point.name": "ü" * 200, "point.type": "Number", "point.unit": "l"})
    page.click("Save")
    page.see("use at most 255", '.field:has([name="point.name"]) .problem')
    page.look_twice("point-form")
    page.fill({"point.name": "Water"})
    page.click("Save")
    page.see("Water", ".title")
    home.report("meter/count", 143)
    page.see("143\u00a0l", ".value")
    page.click("Edit")
    page.fill({"point.name": "\ue003", "point.unit": "\ue003", "point.type": "As the device says"})
    page.click("Save")
    page.see("Count", ".title")
    equal(home.module.get("/api/devices/meter")["points"]["sensor.count"].get("custom"), None, "the overrides")

    page.visit("plug")
    page.fill({"confirm_within": 60})
    page.click("Save")
    page.see("Saved", "form")
    page.click(None, "[role=switch]")
    # The page gives up on an ordinary command after 13 s.
    time.sleep(16)
    page.see("Requested")
    slow.obey(b"ON")
    page.see("Confirmed: On")


def installing(scene: Scene) -> None:
    """Chromium finds the page installable, and the app starts with the key or takes the link"""
    module, page = Module(scene), Page(scene, NARROW)
    page.enter(module)
    manifest = page.devtools("Page.getAppManifest")
    equal(manifest["errors"], [], "errors in the manifest")
    equal(page.devtools("Page.getInstallabilityErrors")["installabilityErrors"], [], "obstacles to installing")
    page.open("about:blank")
    page.open(manifest["manifest"]["startUrl"])
    page.go("Settings", "App", "Show my link")
    link = page.run("return arguments[0].value", page.find("[name=link]"))
    page.look_twice("install")
    # An installed app may have storage of its own.
    page.run("localStorage.clear()")
    page.open(manifest["manifest"]["startUrl"])
    page.write(key=link)
    page.click("Sign in")
    page.see("No devices yet")


if __name__ == "__main__":
    main(first_screen, favourites, without_traits, taps, device_pages, useless_choices, tuning, installing)

#!/usr/bin/env -S python3 -B
"""Uses the page of energy in Chromium, and measures its query for 50 meters and a year.

The variable HOME_PICTURES names a folder that keeps a picture of each step.
"""
# programs: hearsay-home
# needs: apt:chromedriver=chromium-driver isolated
# minutes: 4

import contextlib
import sqlite3
import statistics
import time
from collections.abc import Callable, Iterable, Mapping
from datetime import UTC, datetime
from functools import partial

from home.browser import HOSTILE_NAME, Page
from home.scene import DAY, HOUR, Entity, Household, Module
from lib.browser import NARROW
from lib.harness import Scene, equal, expect, main, until
from provider.roles import Single, add_home

DAYS = 40
QUARTER_HOUR = HOUR // 4
YEAR_SECONDS_MAX = 2

# A meter is its device and the name of its entity. It has a unit, and an amount for each hour of the day.
Meter = tuple[str, str]
METERS: Mapping[Meter, tuple[str, Callable[[int], float]]] = {
    ("grid", "import"): ("kWh", lambda hour: 0.25 if 9 <= hour < 17 else 0.5),
    ("grid", "export"): ("kWh", lambda hour: 0.5 if 10 <= hour < 16 else 0),
    ("roof", "energy"): ("MWh", lambda hour: 0.001 if 9 <= hour < 17 else 0),
    ("fridge", "energy"): ("Wh", lambda _: 50),
    ("oven", "energy"): ("kWh", lambda hour: 2 if hour == 18 else 0),
    ("washer", "energy"): ("kWh", lambda hour: 1 if hour == 11 else 0),
    ("tap", "water"): ("L", lambda _: 5),
}


def counter(name: str, unit: str) -> Entity:
    options = {"device_class": "water" if unit == "L" else "energy", "state_class": "total_increasing"}
    return Entity("sensor", name, None, {**options, "unit_of_measurement": unit})


def insert_readings(module: Module, readings: Mapping[Meter, Iterable[tuple[int, float]]]) -> None:
    """Restarts a module with the readings of meters that have not reported yet."""
    module.process.stop()
    with contextlib.closing(sqlite3.connect(module.data / "home.db")) as database, database:
        for (device, name), series in readings.items():
            point = database.execute("INSERT INTO points (device, point) VALUES (?, ?)", (device, f"sensor.{name}"))
            insert = f"INSERT INTO readings (point, at, value) VALUES ({point.lastrowid}, ?, ? * 1.0)"
            database.executemany(insert, series)
    module.start()


def furnish(module: Module, server: Module) -> Household:
    """Gives a module the meters of a house with their history. `server` is where its settings are changed."""
    # A zone where it is about noon, so that no day ends during the check.
    zone_hours = 12 - datetime.now(UTC).hour
    midnight = module.now() // DAY * DAY - zone_hours * HOUR

    readings: dict[Meter, list[tuple[int, float]]] = {}
    for meter, (_, amount_of) in METERS.items():
        total = 500.0
        readings[meter] = []
        for hour in range(-DAYS * 24, 12):
            total += amount_of(hour % 24)
            readings[meter].append((midnight + hour * HOUR + QUARTER_HOUR, total))

    # The total returns after the first false reading, but the oven's meter stays wrong for too long.
    readings["grid", "import"].append((midnight - 3 * DAY + 2 * QUARTER_HOUR, 1.2))
    readings["oven", "energy"] += [(midnight - 2 * DAY + 2 * QUARTER_HOUR + n, 65535.0 + n) for n in range(6)]
    insert_readings(module, {meter: sorted(series) for meter, series in readings.items()})

    home = Household(module)
    for (device, name), (unit, _) in METERS.items():
        home.add(device, counter(name, unit))

    place = {"zone": f"Etc/GMT{-zone_hours:+}"}
    until(lambda: server.request("GET", "/api/devices/tap", key=module.key)[0], 200, "the last device")
    server.call("PUT", "/api/place", place, key=module.key)
    return home


def figures(page: Page) -> dict[str, str]:
    names = page.run("return [...document.querySelectorAll('[data-flow]')].map(it => it.dataset.flow)")
    return {name: text.replace("\u00a0", " ") for name, text in zip(names, page.texts("[data-flow] dd"), strict=False)}


def await_figures(page: Page, **expected: str) -> None:
    until(lambda: {name: figures(page).get(name.rstrip("_")) for name in expected}, expected, "the figures")


def choose_yesterday(page: Page) -> None:
    page.act(page.reach(".energy-chart"), "value", {"text": "\ue012\ue012"})


def choose_meters(page: Page) -> None:
    page.click("Meters and price")
    equal(page.run("return document.querySelector('[name=\"grid/sensor.export\"]').value"), "export", "the guess")
    page.fill({"roof/sensor.energy": "Solar", "price": "0,3", "export_price": 0.1, "currency": "EUR"})
    page.look_twice("energy-form")
    page.click("Save")
    page.find("[data-flow=cost]")


def discard_false_reading(page: Page) -> None:
    """With one of its six false readings gone, the oven's total returns soon enough."""
    page.see("A reading may be false.", ".suspect")
    page.see("more than the whole house", ".doubt")
    page.click("Check it")
    page.see("65,535", ".jump")
    page.look_twice("energy-suspect")
    page.click("Discard", ".jump button")
    page.see("Discarded the reading 65,535", ".corrections")
    until(lambda: page.texts(".suspect"), [], "the warnings")
    page.see("60\u00a0kWh", "[data-meter=oven]")


def house(scene: Scene) -> None:
    """the owner chooses meters and a price, reads the house by month, day and hour, and corrects two meters"""
    module = Module(scene)
    furnish(module, module)
    module.call("PATCH", "/api/devices/washer", {"name": HOSTILE_NAME[:255]})
    page = Page(scene, NARROW)
    page.enter(module)
    page.click("Energy")

    page.see("measures what comes from the grid", ".needs-role")
    page.look_twice("energy-question")
    page.click("Yes", ".needs-role button")

    # 30 whole days of 10 kWh and half of today. The grid's false reading has booked nothing.
    await_figures(page, use="Unknown", import_="305 kWh", export="91 kWh")
    page.see("no meter for solar energy", ".doubt")
    page.look_twice("energy-unknown-use")
    page.see("120\u00a0L", "[data-counter=tap]")
    choose_meters(page)
    discard_false_reading(page)
    page.see("5.25\u00a0kWh", "[data-today=import]")
    page.look_twice("energy-days")

    choose_yesterday(page)
    yesterday = {"use": "15 kWh", "import_": "10 kWh", "solar": "8 kWh", "export": "3 kWh", "cost": "€2.70"}
    await_figures(page, **yesterday)
    page.click("Show its hours")
    until(lambda: len(page.texts(".energy-chart > div")), 24, "the hours of yesterday")
    await_figures(page, **yesterday)
    page.see("1.2\u00a0kWh", "[data-meter=fridge]")
    page.use_colours("dark")
    page.look_twice("energy-hours")
    page.use_colours("light")
    page.click(None, "[aria-label=Later]")
    until(lambda: len(page.texts("[aria-label=Later]:disabled")), 1, "the latest hours")

    page.click("Per day", ".energy .columns button")
    until(lambda: len(page.texts(".energy-chart > div")), 31, "the days")
    page.click(None, "[data-meter=fridge] > button")
    page.click(None, "[data-meter=fridge] .periods li:nth-child(2) > button")
    page.fill({"amount": -1})
    page.click("Set amount")
    page.see("does not run backwards", ".field .problem")
    page.fill({"amount": 3.2})
    page.look_twice("energy-correction")
    page.click("Set amount")
    page.see("Corrected", "[data-meter=fridge]")
    page.see("38.6\u00a0kWh", "[data-meter=fridge] > button")

    page.click("Undo")
    page.see("36.6\u00a0kWh", "[data-meter=fridge] > button")
    page.click("Per month", ".energy .columns button")
    await_figures(page, export="121 kWh")
    page.look_twice("energy-months")
    equal(page.run("return window.pwned"), None, "the effect of a hostile name")


def guesses(scene: Scene) -> None:
    """a saved role outlasts a rename, a new meter asks for its role, and a lasting jump cannot be discarded"""
    module = Module(scene)
    furnish(module, module)
    page = Page(scene, NARROW)
    page.enter(module)
    page.click("Energy")
    page.click("Meters and price")
    page.fill({"price": 0.3})
    module.call("PUT", "/api/energy/setup", {"currency": "CHF"})
    page.click("Save")
    page.find("[data-flow=cost]")

    before = module.get("/api/energy")
    equal(before["currency"], "CHF", "the currency that was saved while the form was open")
    module.call("PATCH", "/api/devices/grid", {"name": "Cellar"})
    module.call("PATCH", "/api/devices/oven", {"name": "Solar oven"})
    equal(module.get("/api/energy")["total"], before["total"], "the totals after two renames")

    choose_meters(page)
    now = module.now()
    readings = [(now - (5 - index) * HOUR, total) for index, total in enumerate((1001, 1002, 900_000, 900_001))]
    insert_readings(module, {("inverter", "energy"): readings})
    Household(module).add("inverter", counter("energy", "kWh"))
    until(lambda: module.request("GET", "/api/devices/inverter", key=module.key)[0], 200, "the new meter")
    page.enter(module)
    page.click("Energy")
    page.see("Inverter", ".needs-role")
    page.look_twice("energy-needs-role")
    page.click("Yes", ".needs-role button")

    page.see("Inverter", ".suspect")
    equal(page.texts(".needs-role"), [], "the meters without a role")
    page.click("Check it")
    page.click("Discard", ".jump button")
    page.see("set the period's amount instead", ".suspect .problem")
    page.look_twice("energy-lasting-jump")
    equal(module.get("/api/energy/corrections"), [], "the corrections")


def provided(scene: Scene) -> None:
    """a correction in the provider's page shows in the module's, which offers none, as a member's page does not"""
    provider = Single(scene)
    module = Module(scene, "--provider", add_home(provider, "first")["token"])
    furnish(module, provider)
    until(partial(module.metric, "uplink_backlog"), 0, "the backlog")
    page = Page(scene, NARROW)
    page.enter(provider, module.key)
    page.click("Energy")
    choose_meters(page)
    discard_false_reading(page)

    member = provider.call("POST", "/api/keys", {"name": "member", "role": "member"}, 201, module.key)["key"]
    for server, key in ((provider, member), (module, module.key)):
        page.enter(server, key)
        page.click("Energy")
        page.see("60\u00a0kWh", "[data-meter=oven]")
        page.see("Discarded the reading", ".corrections")
        equal(page.texts(".corrections button, .heading button"), [], "the controls that change something")
    page.see("This home has a provider.")


def zone(scene: Scene) -> None:
    """without a place, the page cuts days in UTC as the API does, and offers the browser's zone"""
    module = Module(scene)
    Household(module).add("oven", counter("energy", "kWh"))
    page = Page(scene, NARROW)
    page.devtools("Emulation.setTimezoneOverride", timezoneId="Asia/Tokyo")
    page.enter(module)
    page.click("Energy")
    page.see("Time zone: UTC")
    page.look_twice("energy-no-zone")

    page.click("Use Asia/Tokyo")
    until(lambda: module.get("/api/energy")["zone"], "Asia/Tokyo", "the zone of the API")
    until(lambda: page.texts(".no-zone"), [], "the notes about the zone")


def outage(scene: Scene) -> None:
    """a chart has a gap where a steady sensor was silent, and its readout keeps the digits that differ"""
    module = Module(scene)
    now = module.now()
    times = (at for at in range(now - DAY - HOUR, now, 10_000) if not 8 * HOUR < now - at < 14 * HOUR)
    insert_readings(module, {("barometer", "pressure"): ((at, 101_316 + at // 10_000 % 4) for at in times)})
    Household(module).add("barometer", Entity("sensor", "pressure", None, {"unit_of_measurement": "Pa"}))

    page = Page(scene, NARROW)
    page.enter(module)
    page.click("Barometer")
    page.see("Gaps are times without readings.", "figcaption")
    page.act(page.reach(".chart"), "value", {"text": "\ue012" * 5})
    page.see("101,317.", ".readout b")
    page.look_twice("chart-outage")

    page.act(page.reach(".chart"), "click", {})
    page.see("No reading", ".readout b")


def year(scene: Scene) -> None:
    """the months of a year with 50 meters, each with a reading every quarter hour, come within two seconds"""
    module = Module(scene, "--keep-summaries=2y")
    now = module.now()
    times = range(now - 365 * DAY, now, QUARTER_HOUR)
    devices = [f"plug-{number}" for number in range(50)]
    insert_readings(module, {(it, "energy"): ((at, (at - times[0]) / HOUR) for at in times) for it in devices})

    home = Household(module)
    for device in devices:
        home.add(device, counter("energy", "Wh"))
    is_behind = "SELECT (SELECT n FROM summarised) < (SELECT max(n) FROM readings)"
    until(lambda: module.query(is_behind), 0, "readings without summaries", 180)
    until(lambda: len(module.get("/api/energy?by=hour")["meters"]), len(devices), "the meters")

    for by in ("hour", "day", "month"):
        seconds = []
        for _ in range(5):
            start = time.monotonic()
            shown = module.get(f"/api/energy?by={by}")
            seconds.append(time.monotonic() - start)
        print(f"   by {by}: {statistics.median(seconds) * 1000:.0f} ms", flush=True)

        hours = (now - shown["periods"][0]["from"]) / HOUR
        expect(abs(shown["total"]["consumers"] - hours * len(devices) / 1000) < 0.1, f"the total is {shown['total']}")
        expect(statistics.median(seconds) < YEAR_SECONDS_MAX, f"the query by {by} took {seconds}")


if __name__ == "__main__":
    main(house, guesses, provided, zone, outage, year)

#!/usr/bin/env -S python3 -B
"""Makes a thermostat and guards in Chromium at 390 pixels, and sees them hold against rules, people and a dead module.

The variable HOME_PICTURES names a folder that keeps a picture of each step.
"""
# programs: hearsay-home
# needs: apt:chromedriver=chromium-driver isolated
# minutes: 3

import contextlib
import re
import threading
import time
from datetime import datetime, timedelta

from home.automations import HEATER, LOCAL, Phone, Receiver, begin, furnish, rule
from home.browser import card
from home.memory import seconds, stays
from home.scene import Module, detector
from lib.harness import Scene, equal, expect, main, until
from provider.roles import Single, add_home

MAINS = "mains/valve"
THERMOSTAT = card("virtual:nursery")


class TasmotaPlug:
    """A plug that obeys `Power1` and `PulseTime1`, also in a `Backlog`. Its timer runs without the broker."""

    MAC = "02BB00000001"

    def __init__(self, module: Module) -> None:
        self.pulse_seconds, self.off_at = 0.0, 0.0
        self.listener, self.reporter, ended = module.connect(), module.connect(), threading.Event()
        self.listener.subscribe("cmnd/stove/#")
        thread = threading.Thread(target=self.listen, args=(ended,))

        config = {"dn": "Stove", "fn": ["Stove"], "t": "stove", "ft": "%prefix%/%topic%/", "rl": [1]}
        self.reporter.publish(f"tasmota/discovery/{self.MAC}/config", config, retain=True)
        self.reporter.publish("tele/stove/LWT", "Online", retain=True)
        thread.start()
        module.scene.callback(thread.join)
        module.scene.callback(ended.set)

    def is_on(self) -> bool:
        return time.monotonic() < self.off_at

    def listen(self, ended: threading.Event) -> None:
        was_on = False
        with contextlib.suppress(ConnectionError):
            while not ended.is_set():
                commands = [(topic.split("/")[-1], text.decode()) for topic, text, _ in self.listener.messages(0.1)]
                for command, argument in commands:
                    self.obey(command.lower(), argument)
                if commands or was_on != self.is_on():
                    was_on = self.is_on()
                    self.reporter.publish("stat/stove/RESULT", {"POWER": "ON" if was_on else "OFF"})

    def obey(self, command: str, argument: str) -> None:
        if re.fullmatch("backlog0?", command):
            for part in argument.split(";"):
                name, _, value = part.strip().partition(" ")
                self.obey(name.lower(), value)
        elif re.fullmatch("pulsetime1?", command) and argument:
            code = int(argument)
            self.pulse_seconds = code / 10 if code <= 111 else code - 100
            self.switch(self.is_on())
        elif re.fullmatch("power1?", command) and argument:
            self.switch(argument == "ON")

    def switch(self, is_on: bool) -> None:
        self.off_at = time.monotonic() + (self.pulse_seconds or float("inf")) if is_on else 0


def guard(name: str) -> str:
    return f'[data-name="{name}"]'


def thermostat(scene: Scene) -> None:
    """a thermostat heats to a member's dial, but not with an open window, above its limit, or without its sensor"""
    page, home = begin(scene)
    home.add("skylight", detector("window"))
    page.find(card("skylight"))

    page.wish("Thermostat", {"name": "Nursery", "thermostat.sensor.device": "Hall"})
    page.go("Add window", "Add time of the week")
    page.fill({"thermostat.heaters[0].device": "Heater", "thermostat.windows[0].device": "Skylight"})
    page.fill({"thermostat.week[0].target": 50})
    page.look_twice("form-thermostat")
    page.refused("Save thermostat", "thermostat.week[0].target", "5 to 35")
    page.fill({"thermostat.week[0].target": 20})
    page.click("Save thermostat")
    page.see("It is off while Skylight (Window) is open.", "[data-name=nursery]")
    home.awaits(HEATER, "ON")
    page.look_twice("thermostats")

    saved = home.module.get("/api/virtual")
    page.go("Edit", "Save thermostat")
    page.find("[data-name=nursery]")
    equal(home.module.get("/api/virtual"), saved, "the thermostat that was saved without a change")

    page.enter(home.module, home.module.add_key("mia", "member"))
    page.see("mia", ".who")
    page.see("Heating", THERMOSTAT)
    home.report("skylight/window", "ON")
    home.awaits(HEATER, "ON", "OFF")
    page.see("Window open", THERMOSTAT)
    page.look_twice("thermostat-card")
    home.report("hall/temperature", 15)
    stays(home, HEATER, "ON", "OFF")
    home.report("skylight/window", "OFF")
    home.awaits(HEATER, "ON", "OFF", "ON")

    # A child's press does not heat a room that is warm already.
    home.report("hall/temperature", 21)
    home.awaits(HEATER, "ON", "OFF", "ON", "OFF")
    home.commands.clear()
    home.report(HEATER, "ON")
    home.awaits(HEATER, "OFF")

    for _ in range(4):
        page.click(None, f"{THERMOSTAT} [aria-label=More]")
    page.see("22\u00a0°C", f"{THERMOSTAT} .value")
    home.awaits(HEATER, "OFF", "ON")
    home.report("hall/link", "offline")
    home.awaits(HEATER, "OFF", "ON", "OFF", seconds=70)
    page.see("Thermometer lost", THERMOSTAT)
    page.visit("virtual:nursery")
    page.click("Off", "[data-point=mode] option")
    page.see("Off", "[data-point=action] .value")
    page.look_twice("thermostat-page")


def leak(scene: Scene) -> None:
    """the water stays closed during a leak, although a schedule and a person open it, until the guard is lifted"""
    page, home = begin(scene)
    page.click("Safety")
    page.see("Mains", ".unguarded")
    page.look_twice("safety-gaps")
    page.click("Add a guard", ".unguarded a[href*=mains]")
    page.fill({"appliance": "Water supply"})
    page.look_twice("form-guard")
    page.click("Save guard")
    entry = guard("mains-leak-protection")
    page.see("Mains (Valve) stays Closed while any detector reports Leak.", entry)
    page.see("Watching", entry)
    until(lambda: "Mains" in page.text(".unguarded"), False, "the valve is listed as unguarded")

    home.report("cellar/moisture", "ON")
    home.awaits(MAINS, "closed")
    page.see("Holding", entry)
    page.look_twice("safety-holding")

    due = (datetime.now(LOCAL) + timedelta(seconds=80)).replace(second=0, microsecond=0)
    page.wish("Schedule", {"when.at": due.strftime("%I%M%p"), "then.device": "Mains", "then.value": "Open"})
    for day in ("sat", "sun"):
        page.click(None, f"[value={day}]")
    page.save_rule("schedule", "set Mains (Valve) to Open.")
    page.see("Last run", rule("schedule"), seconds=100)
    page.click(None, f"{rule('schedule')} .disclose")
    page.see("Mains leak protection", ".runs")

    page.visit("mains")
    page.click(None, "[role=switch]")
    page.see("Mains leak protection", ".outcome.failed")
    page.look_twice("guard-refuses")
    equal(home.got(MAINS), ["closed"], "the valve's commands during the leak")

    page.click("Lift for…")
    page.look_twice("guard-lifting")
    page.click("15 minutes")
    page.see("Lifted", "[data-guard] .tag")
    page.click(None, "[role=switch]")
    home.awaits(MAINS, "closed", "open")
    page.look_twice("guard-lifted")
    page.click("End the lift")
    home.awaits(MAINS, "closed", "open", "closed")


def proposed_limit(scene: Scene) -> None:
    """the guard that is proposed for a heater without a room has a limit at its thermostat's thermometer"""
    page, _ = begin(scene)
    page.wish("Thermostat", {"name": "Nursery", "thermostat.sensor.device": "Hall"})
    page.fill({"thermostat.heaters[0].device": "Heater"})
    page.click("Save thermostat")
    page.find("[data-name=nursery]")

    page.visit("heater")
    page.see("What is plugged in?")
    page.click("Heater")
    page.look_twice("form-proposed")
    page.click("Save guard")
    page.see("Hall (Temperature) is above 26", guard("heater-fire-protection"))


def longest_time(scene: Scene) -> None:
    """a heater with a longest time goes off by its plug's own timer after the module is killed"""
    page, module = Phone(scene), Module(scene)
    plug, longest = TasmotaPlug(module), 8
    page.enter(module)

    page.visit(plug.MAC)
    page.see("What is plugged in?")
    page.look_twice("plugged-in")
    page.click("Heater")
    page.fill(seconds("longest", longest) | {"shortest_pause": "\ue003"})
    page.look_twice("form-heater")
    page.click("Save guard")
    page.see(f"after at most {longest} seconds", guard("stove-fire-protection"))

    saved = module.get("/api/guards")
    page.go("Edit", "Save guard")
    page.see("Watching", guard("stove-fire-protection"))
    equal(module.get("/api/guards"), saved, "the guard that was saved without a change")

    page.click("Devices")
    page.click(None, f"{card(plug.MAC)} [role=switch]")
    until(plug.is_on, True, "the heater is on")
    started = time.monotonic()
    page.see("Confirmed: On")
    module.process.kill()
    expect(plug.is_on(), "the heater outlives the module")
    until(plug.is_on, False, "the heater is on without the module", longest + 15)
    expect(time.monotonic() - started > longest - 1, "the heater gets its time")


def gaps(scene: Scene) -> None:
    """members see alarms that reach nobody and a guard that fails, and the owner's remedies close the gaps"""
    (page, home), receiver = begin(scene), Receiver(scene)
    module = home.module
    body = {"device": "mains", "point": "valve.valve", "safe": False, "while": [{"alarm": "moisture"}]}
    module.call("PUT", "/api/guards/leak", body, 201)
    home.report("mains/link", "offline")
    home.report("cellar/moisture", "ON")

    page.enter(module, module.add_key("mia", "member"))
    page.see("mia", ".who")
    page.see("Alarms reach nobody", ".attention")
    page.see("Protection fails", ".attention", seconds=90)
    page.look_twice("gaps-overview")
    page.click("Protection fails", ".notice b")
    page.see("Failing", guard("leak"))
    equal(page.texts("main button"), [], "a member's buttons")
    page.look_twice("gaps-member")

    page.go("Back to my key", "Set up messages", "Add channel")
    page.fill({"kind": "A webhook", "url": receiver.url})
    page.click("Save channel")
    page.find("[data-name]")
    home.report("mains/link", "online")
    home.awaits(MAINS, "closed", seconds=60)
    page.click("Safety")
    page.see("Holding", guard("leak"))
    until(lambda: page.texts(".finding:is(.unheard, .failing)"), [], "the gaps after their remedies")


def through_provider(scene: Scene) -> None:
    """a guard that is made at a provider holds at home, and its state is unknown without the module"""
    page, provider = Phone(scene), Single(scene)
    module = Module(scene, "--provider", add_home(provider, "smith")["token"])
    home = furnish(module)
    until(lambda: provider.request("GET", "/api/devices/cellar", key=module.key)[0], 200, "the provider's devices", 60)

    page.enter(provider, module.key)
    page.visit("mains")
    page.go("Water supply", "Save guard")
    entry = guard("mains-leak-protection")
    page.see("Watching", entry)
    home.report("cellar/moisture", "ON")
    home.awaits(MAINS, "closed")
    page.go("Lift for…", "1 hour")
    page.see("Lifted", entry)

    module.process.stop()
    page.see("Unknown", f"{entry} .tag", seconds=90)
    page.see("Whether the home is protected is unknown.", seconds=90)
    page.look_twice("safety-unknown")


if __name__ == "__main__":
    main(thermostat, proposed_limit, leak, longest_time, gaps, through_provider)

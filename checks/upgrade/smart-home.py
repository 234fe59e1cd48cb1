#!/usr/bin/env -S python3 -B
"""A module and a provider of the previous release work with today's, and an older module is refused."""
# programs: hearsay-home releases
# needs: isolated
# minutes: 2

import time
from http.server import BaseHTTPRequestHandler
from pathlib import Path

from home.scene import HOUR, POWER, RELAY, Module, Plug, sensor
from lib.harness import Scene, equal, expect, run, serve, until
from provider.roles import Home, Single, add_home
from upgrade.programs import PREVIOUS, Programs, main

# Together they show all settings but those of the device.
SETTINGS = "rules scenes virtual channels keys place heartbeat energy/setup energy/corrections".split()
PROBE: dict[str, object] = {"device": "probe", "point": "sensor.degrees"}
HEATER: dict[str, object] = {"device": "plug", "point": RELAY}


def edits(number: int, receiver: str) -> list[tuple[str, str, object]]:
    """Returns requests that change each kind of setting. Each number gives other values."""
    name, title = f"edit-{number}", f"Правка {number}"
    power, off = {"device": "plug", "point": POWER}, {"device": "plug", "point": RELAY, "value": False}
    never = power | {"below": -1}
    is_set = {"device": f"virtual:{name}", "point": "value", "is": True}
    url = f"{receiver}/{name}"
    meter = {"device": "plug", "point": "sensor.energy"}
    hour = (int(time.time()) // 3600 - 2 * number) * HOUR
    device = {"name": title, "room": name, "confirm_within": 20_000 + number, "favourite": number % 2 == 0}
    point = {"name": title, "silence_max": 3_600_000 + number}
    return [
        ("PATCH", "devices/plug", device | {"points": {POWER: point}}),
        ("POST", "keys", {"name": name, "role": "member"}),
        ("PUT", "place", {"zone": "Europe/Berlin", "latitude": 50 + number, "longitude": 13}),
        ("PUT", f"scenes/{name}", {"title": title, "set": [off]}),
        ("PUT", f"virtual/{name}", {"type": "bool"}),
        ("PUT", f"virtual/{name}-sum", {"compute": "sum", "inputs": [power]}),
        # Each of these three rules travels in another section of the settings.
        ("PUT", f"rules/{name}", {"when": never, "then": off}),
        ("PUT", f"rules/{name}-scene", {"when": never, "then": {"scene": name}, "keep": True}),
        ("PUT", f"rules/{name}-any", {"title": title, "when": {"any": [is_set]}, "then": off}),
        ("PUT", f"channels/{name}", {"ntfy": url, "alerts": ["alarm"], "repeat": 60_000, "all_clear": True}),
        ("PUT", "heartbeat", {"url": url, "interval": 3_600_000 + number}),
        ("PUT", "energy/setup", {"price": 1 + number, "currency": "EUR", "meters": [meter | {"role": "import"}]}),
        ("PUT", f"energy/corrections/{name}", meter | {"from": hour - HOUR, "to": hour, "amount": 1.5}),
    ]


def settings(server: Module, key: str) -> dict[str, object]:
    plug = server.call("GET", "/api/devices/plug", key=key)
    shown = {path: server.call("GET", f"/api/{path}", key=key) for path in SETTINGS}
    shown |= {field: plug.get(field) for field in ("name", "room", "confirm_within", "favourite")}
    return shown | {"point": plug["points"][POWER].get("custom")}


def await_settings(home: Home, wanted: dict[str, object]) -> None:
    def differences(server: Module) -> dict[str, object]:
        return {name: got for name, got in settings(server, home.module.key).items() if got != wanted[name]}

    until(lambda: differences(home.module), {}, "the settings that differ at the module")
    until(lambda: differences(home.gateway), {}, "the settings that differ at the provider")


def edit(server: Module, key: str, number: int) -> dict[str, object]:
    """Changes each kind of setting, and returns all settings."""
    receiver = f"http://127.0.0.1:{serve(server.scene, BaseHTTPRequestHandler)}"
    for method, path, body in edits(number, receiver):
        status, response = server.request(method, f"/api/{path}", body, key)
        expect(status in (200, 201), f"{method} {path} at the {server.name}: {status} {response}")
    return settings(server, key)


def edit_at_module(scene: Scene, home: Home, number: int) -> dict[str, object]:
    """A module accepts edits only while it runs without its provider."""
    home.module.process.stop()
    scene.program = Path(str(home.module.command_line[0]))
    alone = Module(scene, data=home.module.data)
    edited = edit(alone, alone.key, number)
    alone.process.stop()

    home.module.start()
    home.plug = Plug(home.module)
    return edited


def add_meter(home: Home) -> None:
    counter = {"device_class": "energy", "state_class": "total_increasing", "unit_of_measurement": "kWh"}
    home.plug.client.publish(*sensor("plug", "energy", state_topic="plug/meter", **counter), retain=True)
    until(lambda: "sensor.energy" in home.remote("/api/devices/plug")[1]["points"], True, "the meter at the provider")


def replace(home: Home, server: Module, program: Path) -> None:
    server.process.stop()
    server.command_line[0] = program
    server.start()
    home.plug = Plug(home.module)


def upgrade(scene: Scene, programs: Programs, first: str, second: str) -> None:
    """Upgrades one side and then the other. Readings, commands and settings work after each step."""
    scene.program = programs.previous
    provider = Single(scene)
    home = Home(provider, "module", "default")
    sides = {"provider": provider, "module": home.module}
    add_meter(home)
    wanted = edit(provider, home.module.key, 0)
    await_settings(home, wanted)

    # A module's database is migrated, because the previous release would ignore its guards.
    rollback = [(first, programs.previous), (first, programs.today)] if first == "provider" else []
    steps = [(first, programs.today), *rollback, (second, programs.today)]
    for number, (side, program) in enumerate(steps, 1):
        history = home.equal_history(POWER)
        replace(home, sides[side], program)
        home.recovers()
        equal(home.equal_history(POWER)[: len(history)], history, f"the history after step {number}")
        await_settings(home, wanted)

        await_settings(home, edit(provider, home.module.key, 2 * number - 1))
        wanted = edit_at_module(scene, home, 2 * number)
        await_settings(home, wanted)

        for server in sides.values():
            for client in (programs.previous, programs.today):
                listed = run(client, "devices", "--direct", server.urls["grpc"], f"--key={home.module.key}")
                expect("plug" in listed, f"{client} lists no plug at the {server.name}: {listed}")


def provider_first(scene: Scene, programs: Programs) -> None:
    """A module of the previous release works with today's provider."""
    upgrade(scene, programs, "provider", "module")


def module_first(scene: Scene, programs: Programs) -> None:
    """Today's module works with a provider of the previous release."""
    upgrade(scene, programs, "module", "provider")


def add_probe(home: Home, degrees: float) -> None:
    home.plug.client.publish(*sensor("probe", "degrees", unit_of_measurement="°C"), retain=True)
    home.plug.client.publish("probe/state", {"degrees": degrees})
    until(lambda: home.remote("/api/devices/probe")[0], 200, "the probe at the provider")


def stored_thermostat(scene: Scene, programs: Programs) -> None:
    """The pair of rules that the previous release took for a thermostat is safe without any step by the owner."""
    scene.program = programs.previous
    provider = Single(scene)
    home = Home(provider, "module", "default")
    add_probe(home, 17)
    for name, limit, is_on in [("heat", {"below": 19}, True), ("heat-end", {"above": 21}, False)]:
        rule = {"when": PROBE | limit, "then": HEATER | {"value": is_on}, "keep": True}
        provider.call("PUT", f"/api/rules/{name}", rule, 201, key=home.module.key)
    home.plug.obey(b"ON")

    replace(home, home.module, programs.today)
    report = home.plug.client.publish
    for degrees in (34.6, -127):
        report("probe/state", {"degrees": degrees})
        home.plug.commands(2)
        report("plug/relay", "OFF")
        # A power cut, or a child, turns the heater on.
        report("plug/relay", "ON")
        home.plug.obey(b"OFF")


def guards_stay(scene: Scene, programs: Programs) -> None:
    """A provider of the previous release cannot make a module lose a guard or a thermostat."""
    scene.program = programs.previous
    provider = Single(scene)
    home = Home(provider, "module", "default")
    add_meter(home)
    add_probe(home, 20)
    replace(home, home.module, programs.today)
    home.recovers()

    module, key = home.module, home.module.key
    module.call("PUT", "/api/guards/hour", HEATER | {"safe": False, "longest": HOUR}, 201)
    module.call("PUT", "/api/virtual/den", {"thermostat": {"sensor": PROBE, "heaters": [HEATER]}}, 201)
    guards, (thermostat,) = module.get("/api/guards"), module.get("/api/virtual")

    # The provider edits everything that it knows, and takes the thermostat's name for a switch.
    provider.call("PUT", "/api/virtual/den", {"type": "bool"}, 201, key=key)
    edit(provider, key, 1)
    for restarted in (None, provider, module):
        if restarted:
            replace(home, restarted, Path(str(restarted.command_line[0])))
        until(lambda: len(module.get("/api/virtual")), 4, "the virtual points at the module")
        equal(module.get("/api/guards"), guards, "the guards")
        expect(thermostat in module.get("/api/virtual"), "the thermostat is lost")

    replace(home, provider, programs.today)
    until(lambda: home.remote("/api/guards"), (200, guards), "the guards at the upgraded provider", 60)


def refused_module(scene: Scene, programs: Programs) -> None:
    """An older module is refused when its uplink opens, and accepted after the upgrade that the log names."""
    provider = Single(scene)
    token = add_home(provider, "module")["token"]
    scene.program = programs.refused
    module = Module(scene, "--provider", token)
    provider.process.logged(f"(the module runs an older release: upgrade it to {PREVIOUS})", 30)
    Plug(module).works()
    module.process.stop()

    scene.program = programs.previous
    home = Home(provider, "module", "default", token)
    add_meter(home)
    await_settings(home, edit(provider, home.module.key, 0))
    home.recovers()


if __name__ == "__main__":
    main("hearsay-home", provider_first, module_first, stored_thermostat, guards_stay, refused_module)

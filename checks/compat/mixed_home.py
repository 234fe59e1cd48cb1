#!/usr/bin/env python3
"""Checks a released module, provider and client with today's. HEARSAY_RELEASED names the released program."""

import os
from pathlib import Path

from home.scene import POWER, RELAY, Module, Plug
from lib.harness import Scene, equal, expect, main, run, until
from provider.roles import Home, Single


def released() -> Path:
    return Path(os.environ["HEARSAY_RELEASED"]).resolve()


def settings(server: Module, key: str) -> object:
    rules, keys, plug = (server.call("GET", f"/api/{path}", key=key) for path in ("rules", "keys", "devices/plug"))
    return [rule["name"] for rule in rules], [key["name"] for key in keys], plug["room"]


def edit(home: Home, name: str) -> object:
    """Changes each kind of setting at the provider. Returns all settings, once the module has them too."""
    provider, key = home.gateway, home.module.key
    when = {"device": "plug", "point": POWER, "above": 1000}
    then = {"device": "plug", "point": RELAY, "value": False}
    provider.call("PUT", f"/api/rules/{name}", {"when": when, "then": then}, 201, key)
    provider.call("POST", "/api/keys", {"name": name, "role": "member"}, 201, key)
    provider.call("PATCH", "/api/devices/plug", {"room": name}, key=key)
    wanted = settings(provider, key)
    until(lambda: settings(home.module, key), wanted, "the module's settings")
    return wanted


def upgrade(scene: Scene, *order: str) -> None:
    """Upgrades one part after the other. After each, readings, commands, settings and both clients must work."""
    new, scene.program = scene.program, released()
    provider = Single(scene)
    home = Home(provider, "module", "default")
    before = edit(home, "first")
    for name in order:
        history = home.equal_history(POWER)
        server = provider if name == "provider" else home.module
        server.process.stop()
        server.command_line[0] = new
        server.start()
        home.plug = Plug(home.module)
        home.recovers()
        equal(home.equal_history(POWER)[: len(history)], history, f"the history after the upgrade of the {name}")
        for side in (provider, home.module):
            equal(settings(side, home.module.key), before, f"the {side.name}'s settings")
            for client in (released(), new):
                listed = run(client, "devices", "--direct", side.urls["grpc"], f"--key={home.module.key}")
                expect("plug" in listed, f"{client} lists no plug at the {side.name}: {listed}")
        before = edit(home, name)


def provider_first(scene: Scene) -> None:
    """a released module with today's provider, and then its upgrade"""
    upgrade(scene, "provider", "module")


def module_first(scene: Scene) -> None:
    """today's module with a released provider, and then its upgrade"""
    upgrade(scene, "module", "provider")


if __name__ == "__main__":
    main(provider_first, module_first)

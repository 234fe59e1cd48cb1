#!/usr/bin/env python3
"""Checks a released module, provider and client with today's. HEARSAY_RELEASED names the released program.

Not every part fits every release, so home.sh selects them.
"""

import os
import shutil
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


def replace(home: Home, name: str, program: Path) -> None:
    server = home.gateway if name == "provider" else home.module
    server.process.stop()
    server.command_line[0] = program
    server.start()
    home.plug = Plug(home.module)


def upgrade(scene: Scene, *order: str) -> None:
    """Upgrades one part after the other. After each, readings, commands, settings and both clients must work."""
    new, scene.program = scene.program, released()
    provider = Single(scene)
    home = Home(provider, "module", "default")
    before = edit(home, "first")
    for name in order:
        history = home.equal_history(POWER)
        replace(home, name, new)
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


ON = {"device": "plug", "point": RELAY, "value": True}
NEGATIVE = {"device": "plug", "point": POWER, "below": -1}
KEPT = {"when": NEGATIVE, "then": {"scene": "on"}, "keep": True}
EXTENDED = {"place": {"zone": "UTC"}, "scenes/on": {"set": [ON]}, "rules/kept": KEPT}


def extend(server: Module, key: str) -> None:
    for path, body in EXTENDED.items():
        server.call("PUT", f"/api/{path}", body, 200 if path == "place" else 201, key)


def refuses(server: Module, key: str, side: str) -> None:
    until(lambda: server.call("GET", "/api/session", key=key).get("outdated"), side, "the outdated side")
    for path, body in EXTENDED.items():
        expect(f"upgrade the {side}" in server.call("PUT", f"/api/{path}", body, 409, key)["detail"], path)
    server.call("PATCH", "/api/devices/plug", {"confirm_within": 20000}, 409, key)


def has_rules(server: Module, key: str, *names: str) -> None:
    listed = list(names)
    until(lambda: [it["name"] for it in server.call("GET", "/api/rules", key=key)], listed, f"{server.name}'s rules")


def all_agree(home: Home, *rules: str) -> None:
    for side in (home.gateway, home.module):
        has_rules(side, home.module.key, *rules)
        equal(side.call("GET", "/api/place", key=home.module.key), EXTENDED["place"], "the place")
    until(lambda: home.remote("/api/devices/plug")[1]["points"][RELAY].get("component"), "switch", "the component")
    home.plug.report(-2)
    home.plug.obey(b"ON")
    until(lambda: home.remote("/api/status/rules/kept")[1].get("state"), "done", "the rule's state")


def old_provider(scene: Scene) -> None:
    """a module's extended settings outlast edits at a released provider, which gets them with its upgrade"""
    new, scene.program = scene.program, released()
    provider = Single(scene)
    scene.program = new
    alone = Module(scene)
    Plug(alone)
    extend(alone, key := alone.key)
    alone.process.stop()
    home = Home(provider, "module", "default")
    refuses(home.module, key, "provider")
    has_rules(provider, key)
    for name in ("basic", "kept"):
        provider.call("PUT", f"/api/rules/{name}", {"when": {**NEGATIVE, "below": -9}, "then": ON}, 201, key)
    has_rules(home.module, key, "basic", "kept", "kept-2")
    has_rules(provider, key, "basic", "kept-2")
    replace(home, "provider", new)
    all_agree(home, "basic", "kept", "kept-2")


def old_module(scene: Scene) -> None:
    """a provider's extended settings outlast a module that returns to the release, and is edited there"""
    provider = Single(scene)
    new, scene.program = scene.program, released()
    home = Home(provider, "module", "default")
    module, key = home.module, home.module.key
    refuses(provider, key, "module")
    module.process.stop()
    before = shutil.copytree(module.data, scene.folder / "before")
    module.start()
    replace(home, "module", new)
    until(lambda: home.remote("/api/session")[1].get("outdated"), None, "the outdated side")
    home.plug.report(1)
    home.shows(1)
    extend(provider, key)
    has_rules(module, key, "kept")
    module.process.stop()
    shutil.rmtree(module.data)
    before.rename(module.data)
    alone = Module(scene)
    basic = {"when": {**NEGATIVE, "below": -9}, "then": ON}
    alone.call("PUT", "/api/rules/basic", basic, 201)
    alone.process.stop()
    module.command_line[0] = released()
    module.start()
    has_rules(provider, key, "basic", "kept")
    refuses(provider, key, "module")
    provider.call("PUT", "/api/rules/kept", basic, 409, key)
    provider.call("PUT", "/api/rules/later", basic, 201, key)
    has_rules(module, key, "basic", "later")
    replace(home, "module", new)
    all_agree(home, "basic", "kept", "later")


def share_extended(scene: Scene, old_side: str) -> None:
    """Checks that extended settings work while the `provider` or the `module` is a release that knows them."""
    new = scene.program
    scene.program = released() if old_side == "provider" else new
    provider = Single(scene)
    scene.program = released() if old_side == "module" else new
    home = Home(provider, "module", "default")
    key = home.module.key

    until(lambda: home.remote("/api/session")[1].get("outdated"), None, "the outdated side")
    extend(provider, key)
    all_agree(home, "kept")

    replace(home, old_side, new)
    for side in (provider, home.module):
        has_rules(side, key, "kept")
        equal(side.call("GET", "/api/place", key=key), EXTENDED["place"], f"the {side.name}'s place")


def extended_at_old_provider(scene: Scene) -> None:
    """today's module runs the extended settings of a released provider, which keeps them in its upgrade"""
    share_extended(scene, "provider")


def extended_at_old_module(scene: Scene) -> None:
    """a released module runs the extended settings of today's provider, and keeps them in its upgrade"""
    share_extended(scene, "module")


AWAY = {"device": "virtual:away", "point": "value"}
WHILE_AWAY = {"title": "Отпуск", "when": {"any": [AWAY | {"is": True}]}, "then": ON, "keep": True, "restore": True}
LEVEL_3 = {"virtual/away": {"type": "bool"}, "rules/away": WHILE_AWAY}


def add_level_3(server: Module, key: str) -> None:
    for path, body in LEVEL_3.items():
        server.call("PUT", f"/api/{path}", body, 201, key)


def follows_away(home: Home, name: str) -> None:
    """Sets the virtual switch through the provider, and checks that its rule acts and undoes that."""
    until(lambda: home.remote("/api/session")[1].get("uplink"), True, "the module's connection")
    until(lambda: home.remote("/api/devices/virtual:away")[0], 200, "the virtual switch at the provider")

    for is_away, payload in ((True, b"ON"), (False, b"OFF")):
        path = f"/api/commands/{name}-{payload.decode().lower()}"
        home.gateway.call("PUT", path, AWAY | {"value": is_away}, 201, home.module.key)
        home.plug.obey(payload)


def level_3_at_old_provider(scene: Scene) -> None:
    """a module's settings of level 3 work with a released provider, outlast edits there, and reach it in its upgrade"""
    new, scene.program = scene.program, released()
    provider = Single(scene)
    scene.program = new
    alone = Module(scene)
    Plug(alone)
    add_level_3(alone, key := alone.key)
    alone.process.stop()

    home = Home(provider, "module", "default")
    until(lambda: home.module.call("GET", "/api/session", key=key)["level"] < 3, True, "the provider's lower level")
    provider.call("PUT", "/api/rules/away", {"when": NEGATIVE, "then": ON}, 201, key)
    has_rules(home.module, key, "away", "away-2")
    has_rules(provider, key, "away-2")
    follows_away(home, "old")

    replace(home, "provider", new)
    has_rules(provider, key, "away", "away-2")
    equal(provider.call("GET", "/api/rules", key=key)[0], WHILE_AWAY | {"name": "away"}, "the rule of level 3")
    follows_away(home, "new")


def level_3_at_old_module(scene: Scene) -> None:
    """today's provider refuses settings of level 3 for a released module, and takes them after its upgrade"""
    provider = Single(scene)
    new, scene.program = scene.program, released()
    home = Home(provider, "module", "default")
    key = home.module.key

    titled = {"title": "Свет", "when": NEGATIVE, "then": ON}
    for method, path, body in (
        ("PUT", "virtual/away", LEVEL_3["virtual/away"]),
        ("PUT", "rules/titled", titled),
        ("PATCH", "devices/plug", {"favourite": True}),
    ):
        expect("upgrade the module" in provider.call(method, f"/api/{path}", body, 409, key)["detail"], path)
    has_rules(provider, key)

    replace(home, "module", new)
    until(lambda: home.remote("/api/session")[1].get("level"), 3, "the common level")
    add_level_3(provider, key)
    has_rules(home.module, key, "away")
    follows_away(home, "new")


if __name__ == "__main__":
    main(
        provider_first,
        module_first,
        old_provider,
        old_module,
        extended_at_old_provider,
        extended_at_old_module,
        level_3_at_old_provider,
        level_3_at_old_module,
    )

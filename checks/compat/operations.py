#!/usr/bin/env python3
"""Checks today's quotas, health and moves with the modules and collectors of 0.1.2 and 0.1.3."""
# programs: releases
# needs: deb:initdb=postgresql deb:nats-server deb:influxd=influxdb conda:valkey-server isolated
# minutes: 2

from pathlib import Path

from home.scene import Plug, add_past
from lib.harness import Scene, expect, main, until
from provider.roles import Home, Provider, Single, is_healthy


def programs(scene: Scene, commit: str) -> tuple[Path, Path]:
    """Returns the program of a release, and today's."""
    return scene.program / commit / "hearsay-home", scene.program / "new/hearsay-home"


def hold_back_old_module(scene: Scene, commit: str) -> None:
    old, scene.program = programs(scene, commit)
    provider = Single(scene, "--quota-rate=100")
    scene.program = old
    home = Home(provider, "first", "default")
    provider.call("POST", "/api/homes/first/suspend", status=204)
    add_past(home.module, range(home.start, home.start + 1500))
    home.plug = Plug(home.module)
    home.module.process.logged("(suspended)")
    provider.call("POST", "/api/homes/first/resume", status=204)
    home.recovers()
    provider.reported("quota_rate")


def move_beside_old_collector(scene: Scene, commit: str, knows_moves: bool) -> None:
    old, new = programs(scene, commit)
    scene.program = new
    provider = Provider(scene)
    home, collector = Home(provider, "first", "default"), provider.replicas["collector"]
    move = ("POST", "/api/homes/first/move", {"region": "eu"})
    collector.process.stop()
    scene.program = old
    collector.start()
    home.recovers()
    is_healthy(provider.gateway)

    if not knows_moves:
        expect("upgrade" in provider.gateway.call(*move, 409)["detail"], "the reason")
        collector.process.stop()
        scene.program = new
        collector.start()

    until(lambda: provider.gateway.request(*move)[0], 204, "the move")
    home.recovers()


def module_0_1_2(scene: Scene) -> None:
    """a quota and a suspension lose none of its readings"""
    hold_back_old_module(scene, "a4a1164")


def module_0_1_3(scene: Scene) -> None:
    """a quota and a suspension lose none of its readings"""
    hold_back_old_module(scene, "7f75236")


def collector_0_1_2(scene: Scene) -> None:
    """it serves commands, and a move waits for its upgrade"""
    move_beside_old_collector(scene, "a4a1164", knows_moves=False)


def collector_0_1_3(scene: Scene) -> None:
    """it serves commands, and follows a move"""
    move_beside_old_collector(scene, "7f75236", knows_moves=True)


if __name__ == "__main__":
    main(module_0_1_2, module_0_1_3, collector_0_1_2, collector_0_1_3)

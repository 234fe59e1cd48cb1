#!/usr/bin/env python3
"""Checks that today's provider shares its stores with 0.1.2, which lacks summaries, and continues those of 0.1.3."""
# programs: releases
# needs: deb:initdb=postgresql deb:influxd=influxdb isolated
# minutes: 2

from home.scene import DAY
from lib.harness import Scene, main, until
from provider.roles import PATIENCE
from provider.summaries import DAYS, ONLY_SUMMARIES, Stores, await_pruning, compare, counter, rejoin, upload


def in_turns(scene: Scene) -> None:
    """readings that 0.1.2 saves are summarised, and a home that it deletes loses its summaries"""
    old, new = (scene.program / version / "hearsay-home" for version in ("a4a1164", "new"))
    scene.program = old
    stores = Stores(scene)
    readings = counter(range(stores.start, stores.start + DAYS * DAY, 60_000), steps_back=False)

    def switch(program: object, *flags: str) -> None:
        stores.provider.command_line[0] = program
        stores.restart(*flags)

    for home in stores.homes:
        rejoin(home, readings[:3010], home.name)
        home.module.command_line[0] = new
    for more in (readings[3010:6010], readings[6010:]):
        for home in stores.homes:
            upload(home, more)
        switch(new, *ONLY_SUMMARIES)
        for home in stores.homes:
            await_pruning(home)
            compare(home, stores.start, has_readings=False)
        switch(old)
    for home in stores.homes:
        stores.provider.call("DELETE", f"/api/homes/{home.name}", status=204)
    switch(new)
    until(stores.remains, [0, 0, 0], "the remains in each store", PATIENCE)


def continued(scene: Scene) -> None:
    """the summaries of 0.1.3 open in each store after their readings are gone, and take further readings"""
    new = scene.program / "new/hearsay-home"
    scene.program = scene.program / "7f75236/hearsay-home"
    stores = Stores(scene)
    readings = counter(range(stores.start, stores.start + DAYS * DAY, 60_000), steps_back=True)

    for home in stores.homes:
        upload(home, readings[:6000])
    stores.restart(*ONLY_SUMMARIES)
    for home in stores.homes:
        await_pruning(home)

    stores.provider.command_line[0] = new
    stores.restart(*ONLY_SUMMARIES)
    for home in stores.homes:
        # The module is still that of 0.1.3, which knows only one way of counting.
        compare(home, stores.start, has_readings=False, has_checked_counting=False)

        home.module.command_line[0] = new
        upload(home, readings[6000:])
        await_pruning(home)
        compare(home, stores.start, has_readings=False)


if __name__ == "__main__":
    main(in_turns, continued)

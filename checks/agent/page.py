#!/usr/bin/env -S python3 -B
"""Uses an agent's web UI in Chromium: its members, an event, a query and a member that leaves."""
# programs: hearsay
# needs: apt:chromedriver=chromium-driver isolated
# minutes: 1

import json

from lib.browser import NARROW, WIDE, Browser
from lib.harness import Scene, equal, free_port, main, run, until

MEMBERS = {"web1": "role=web,zone=a", "web2": "role=web,zone=b", "db1": "role=db,zone=a", "db2": "role=db,zone=b"}


def page(scene: Scene) -> None:
    """the page shows members and events, and sends events and queries"""

    def hearsay(name: str, command: str, *words: object) -> list[object]:
        return [scene.program, command, "--api", scene.folder / f"{name}.sock", *words]

    browser, port = Browser(scene, 60), free_port()
    for number, (name, tags) in enumerate(MEMBERS.items(), 1):
        flags = ["--name", name, "--tags", tags, "--bind", f"127.0.0.{number}:{port}", "--join", f"127.0.0.1:{port}"]
        agent = scene.background(name, *hearsay(name, "agent", *flags, "--http", "127.0.0.1:0"))
        agent.wait_for((scene.folder / f"{name}.sock").exists, f"the socket of {name}")
        scene.background(f"{name}-load", *hearsay(name, "on", "query:load", "--", "echo", f"0.{number}5"))
    browser.open(run(*hearsay("web1", "page")).strip())
    browser.see("4 alive", "header")
    equal(sorted(browser.texts("td.name")), sorted(MEMBERS), "the members")
    browser.see(MEMBERS["db2"].replace(",", " "), "table")

    browser.write(name="deploy", payload="v2")
    browser.click("Send")
    browser.see("deploy v2", ".events")
    event = json.loads(run(*hearsay("db2", "watch", "--json", "--after", 0, "--count", 1, "event")))
    equal((event["who"], event["name"], event["payload"]), ("web1", "deploy", "v2"), "the event at another agent")

    browser.act(browser.find("form + form [name=name]"), "value", {"text": "load"})
    browser.click("Ask")
    browser.see("4 of 4 members answered")
    answers = sorted(text.split() for text in browser.texts(".answers p + p"))
    equal(answers, [["db1", "0.35"], ["db2", "0.45"], ["web1", "0.15"], ["web2", "0.25"]], "the answers")

    run(*hearsay("db2", "leave"))
    until(lambda: sorted(browser.texts("td.state")), ["alive"] * 3 + ["left"], "the states")
    browser.look("members")
    browser.picture("agent", 570)

    # A request may have 1 MiB, of which the page shows only the beginning.
    run(*hearsay("web2", "request", "--long", "web1", "load", "x" * 100_000))
    browser.see("x…", ".events")
    for width in (WIDE, NARROW):
        browser.resize(width)
        browser.look("long-request")


if __name__ == "__main__":
    main(page)

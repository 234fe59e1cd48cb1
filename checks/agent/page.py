#!/usr/bin/env -S python3 -B
"""Uses an agent's web UI in Chromium: its members, an event, a query and a member that leaves."""
# programs: hearsay
# needs: apt:chromedriver=chromium-driver isolated
# minutes: 1

import json
from datetime import datetime, timedelta, timezone

from lib.browser import NARROW, WIDE, Browser
from lib.harness import Scene, equal, free_port, main, run, until

MEMBERS = {"web1": "role=web,zone=a", "web2": "role=web,zone=b", "db1": "role=db,zone=a", "db2": "role=db,zone=b"}

# A zone without summer time, whose minutes differ from those of UTC too.
ZONE, ZONE_OFFSET = "Asia/Kathmandu", timezone(timedelta(hours=5, minutes=45))
ENTER = "\ue007"


def double_click(browser: Browser, text: str) -> None:
    """Clicks twice, with time for the agent to respond in between."""
    click = [{"type": "pointerDown", "button": 0}, {"type": "pointerUp", "button": 0}]
    move = {"type": "pointerMove", "origin": browser.reach("button", text), "x": 0, "y": 0}
    actions = [move, *click, {"type": "pause", "duration": 300}, *click]
    browser.order("/actions", {"actions": [{"type": "pointer", "id": "mouse", "actions": actions}]})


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
    browser.devtools("Emulation.setTimezoneOverride", timezoneId=ZONE)
    browser.devtools("Emulation.setLocaleOverride", locale="en-GB")

    # The two addresses differ only behind #, so the browser does not load the page again by itself.
    address = run(*hearsay("web1", "page")).strip()
    browser.open(address.split("#")[0] + "#outdated")
    browser.see("no valid token")
    browser.open(address)
    browser.see("4 alive", "header")
    equal([it for it in browser.errors() if "401" not in it["message"]], [], "errors beside the refused token")
    equal(sorted(browser.texts("td.name")), sorted(MEMBERS), "the members")
    browser.see(MEMBERS["db2"].replace(",", " "), "table")

    browser.write(name="deploy", payload="v2")
    double_click(browser, "Send")
    browser.see("deploy v2", ".events")
    event = json.loads(run(*hearsay("db2", "watch", "--json", "--after", 0, "--count", 1, "event")))
    equal((event["who"], event["name"], event["payload"]), ("web1", "deploy", "v2"), "the event at another agent")

    event = json.loads(run(*hearsay("web1", "watch", "--json", "--after", 0, "--count", 1, "event")))
    local_time = datetime.fromtimestamp(event["at"] // 1000, ZONE_OFFSET)
    equal(browser.texts("li:has(.kind.event) time"), [f"{local_time:%H:%M:%S}"], "the time of the event")

    browser.write(name="restart", payload=f"web{ENTER}")
    browser.see("restart web", ".events")
    browser.act(browser.find("[name=payload]"), "value", {"text": ENTER})

    browser.act(browser.find("form + form [name=name]"), "value", {"text": "load"})
    double_click(browser, "Ask")
    browser.see("4 of 4 members answered")
    answers = sorted(text.split() for text in browser.texts(".answers p + p"))
    equal(answers, [["db1", "0.35"], ["db2", "0.45"], ["web1", "0.15"], ["web2", "0.25"]], "the answers")

    run(*hearsay("db2", "leave"))
    until(lambda: sorted(browser.texts("td.state")), ["alive"] * 3 + ["left"], "the states")
    equal(browser.texts(".kind.event + .text"), ["restart web", "deploy v2"], "the events that were sent")
    equal(browser.texts(".kind.query + .text"), ["load"], "the queries that were sent")
    browser.look("members")
    browser.picture("agent", 570)

    # A request may have 1 MiB, of which the page shows only the beginning.
    run(*hearsay("web2", "request", "web1", "load", "x" * 100_000))
    browser.see("x…", ".events")
    for width in (WIDE, NARROW):
        browser.resize(width)
        browser.look("long-request")


if __name__ == "__main__":
    main(page)

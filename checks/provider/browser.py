#!/usr/bin/env -S python3 -B
"""Uses the operator's page of a provider in Chromium, at 390 and at 1280 pixels.

The variable HOME_PICTURES names a folder that keeps a picture of each step.
"""
# programs: hearsay-home
# needs: apt:chromedriver=chromium-driver deb:initdb=postgresql deb:nats-server deb:influxd=influxdb
# needs: conda:valkey-server isolated
# minutes: 4

import contextlib
import http.server
import json
import sqlite3
from collections.abc import Callable
from functools import partial
from typing import Any

from home.browser import Page
from home.scene import POWER, Module, add_past
from lib.browser import NARROW, WIDE
from lib.harness import Scene, equal, expect, main, run, serve, until
from provider.engines import Influx, Nats, Postgres, Valkey
from provider.roles import PATIENCE, Home, Provider, Single, add_home

HOSTILE = '<img src=x onerror="window.pwned=1">{{ 6*7 }}' + "W" * 200

# A status, a body, and the length that the header announces.
Reply = tuple[int, bytes, int]


def reply(status: int, body: bytes = b"") -> Reply:
    return status, body, len(body)


class Proxy:
    """Passes every request to a provider. `faults` change the responses of the paths with these last segments."""

    def __init__(self, provider: Module) -> None:
        self.faults: dict[str, Callable[[bytes], Reply]] = {}
        faults = self.faults

        class Handler(http.server.BaseHTTPRequestHandler):
            def forward(self) -> None:
                body = self.rfile.read(int(self.headers.get("content-length", 0)))
                with contextlib.closing(provider.send(self.command, self.path, body)) as connection:
                    response = connection.getresponse()
                    content = response.read()
                fault = faults.get(self.path.rpartition("/")[2])
                status, content, length = fault(content) if fault else reply(response.status, content)
                self.send_response(status)
                self.send_header("content-type", response.getheader("content-type", "text/plain"))
                self.send_header("content-length", str(length))
                self.end_headers()
                self.wfile.write(content)

        methods = dict.fromkeys(("do_GET", "do_POST", "do_DELETE"), Handler.forward)
        self.url = f"http://127.0.0.1:{serve(provider.scene, type('Methods', (Handler,), methods))}"


class Console(Page):
    """The operator's page."""

    def __init__(self, scene: Scene, width: int) -> None:
        super().__init__(scene, width)
        self.patience, self.downloads = PATIENCE, scene.folder / "downloads"
        self.devtools("Browser.setDownloadBehavior", behavior="allow", downloadPath=str(self.downloads))

    def is_harmless(self, error: Any) -> bool:
        return super().is_harmless(error) or (error["source"] == "network" and "/health" in error["message"])

    def first(self, name: str) -> None:
        self.wait_for(lambda: self.texts("td.name")[:1] == [name], f"{name} at the top")

    def sort(self, title: str) -> None:
        if self.width == WIDE:
            self.click(title)
        else:
            self.fill({"order": title})

    def confirm(self, label: str) -> None:
        self.go(label, f"Yes, {label.lower()}")

    def delete(self, name: str) -> None:
        self.write(confirmation=name)
        self.click("Delete home")

    def take_token(self) -> str:
        token = str(self.run("return arguments[0].value", self.find("[name=token]")))
        self.look("token")
        self.click("Done")
        equal(self.texts("[name=token]"), [], "the token afterwards")
        return token


def sign_in(page: Console, gateway: Module) -> None:
    page.open(f"{gateway.urls['http']}/operator#wrong")
    page.see("This key is not valid.")
    page.look("operator-sign-in")
    page.open(gateway.urls["http"])
    page.write(key=gateway.key)
    page.click("Sign in")
    page.see("0 homes")
    equal(page.run("return [location.pathname, location.hash, localStorage.length]"), ["/operator", "", 0], "the page")
    page.order("/refresh", {})
    page.see("Healthy", "header")
    page.look("no-homes")


def add(page: Console, provider: Provider | Single) -> Home:
    page.click("Add home")
    page.fill({"name": "The Smiths", "region": "eu"})
    page.click("Create home")
    page.see("a-z", ".invalid .problem")
    page.look("new-home")
    page.write(name="smith")
    page.click("Create home")
    page.see("No contact", "[data-home=smith]")
    home = Home(provider, "smith", "eu", page.take_token())
    page.see("Connected", "[data-home=smith]")
    equal(home.module.request("GET", "/operator")[0], 404, "the operator's page at a module")
    return home


def suspend(page: Console, home: Home) -> None:
    page.confirm("Suspend")
    page.see("Suspended", ".tag")
    equal(home.remote("/api/devices")[0], 403, "the key of a suspended home")
    page.look("suspended")
    page.open(f"{home.gateway.urls['http']}/#{home.module.key}")
    page.see("suspended", ".warning")
    page.look("suspended-household")
    page.open(f"{home.gateway.urls['http']}/operator#/homes/smith")
    page.click("Resume")
    page.see("Resumed", ".result.done")
    home.recovers()


def handle_history(page: Console, home: Home) -> None:
    page.confirm("Move")
    page.see("Its region is default", ".result.done")
    equal([(it["region"], it["moving_to"]) for it in home.gateway.get("/api/homes")], [("default", None)], "the move")
    page.click("Resynchronise")
    page.see("Resynchronisation", ".result.done")
    home.equal_history(POWER)
    page.click("Export")
    page.see("The export is complete", ".result.done")
    file = page.downloads / "smith.jsonl"
    until(file.exists, True, "the download")
    expect("0.25" in file.read_text(), "the export lacks a reading")
    equal(json.loads(file.read_text().splitlines()[-1])["type"], "end", "the last line of the export")
    page.look("home")


def day(provider: Provider | Single, width: int) -> None:
    page, gateway = Console(provider.scene, width), provider.gateway
    sign_in(page, gateway)
    home = add(page, provider)
    page.click("smith")
    suspend(page, home)
    handle_history(page, home)
    page.confirm("Replace token")
    token = page.take_token()
    until(lambda: home.module.get("/api/session")["uplink"], False, "the uplink with the old token", PATIENCE)
    successor = Home(provider, "successor", "default", token)
    page.click("Sign out")
    expect(gateway.key not in page.run("return JSON.stringify(sessionStorage)"), "the key outlasts signing out")
    page.write(key=successor.module.key)
    page.click("Sign in")
    page.see("This is a home's key.")
    page.write(key=gateway.key)
    page.click("Sign in")
    page.write(confirmation="smit\n")
    expect(not page.control("Delete home") and not page.text(".result"), "a deletion with the wrong name")
    page.delete("smith")
    page.see("Deleted.", ".result.done")
    page.see("No home has this name.")
    equal(gateway.get("/api/homes"), [], "the homes")


def narrow(scene: Scene) -> None:
    """every action works at 390 pixels, with one process"""
    day(Single(scene, "--series", f"eu={Influx(scene).url}"), NARROW)


def wide(scene: Scene) -> None:
    """and at 1280, with a process for each role"""
    day(Provider(scene), WIDE)


def crowd(scene: Scene) -> None:
    """a noisy home and a lost one are found among 10,000"""
    provider = Single(scene, "--quota-rate", 500)
    for name in ("garcia", "okafor"):
        # A demo in a new folder has a month of history, whose upload would make these quiet homes noisy too.
        Module(scene, name=name).process.stop()
        Module(scene, "--demo", "--provider", add_home(provider, name)["token"], name=name)
    noisy, lost = Home(provider, "smith", "default"), Home(provider, "tanaka", "default")
    lost.module.process.stop()
    add_past(noisy.module, range(noisy.start, noisy.start + 200_000))
    add_home(provider, "weber")
    page = Console(scene, WIDE)
    page.open(f"{provider.urls['http']}/operator#{provider.key}")
    page.see("Held back", "[data-home=smith]")
    page.see("Offline", "[data-home=tanaka]")
    page.see("B", "[data-home=smith] [data-title=Size]")
    page.picture("operator", 500)
    with contextlib.closing(sqlite3.connect(provider.data / "provider.db", timeout=30)) as database, database:
        _, _, *rest = database.execute("SELECT * FROM home_homes WHERE name = 'weber'").fetchone()
        rows = [(f"flat-{number}", f"flat-{number}.0", *rest) for number in range(9995)]
        database.executemany(f"INSERT INTO home_homes VALUES (?, ?{', ?' * len(rest)})", rows)
    page.see("10,000 homes")
    equal(page.texts("td.name")[:2], ["smith", "tanaka"], "the most urgent homes")
    firsts = {"Name": "flat-0", "Backlog": "smith", "Last contact": "tanaka", "Readings/s": "smith"}
    for width in (WIDE, NARROW):
        page.resize(width)
        for title, name in firsts.items():
            page.sort(title)
            page.first(name)
        page.look("crowd")
    page.click("Offline 1")
    equal(page.texts("td.name"), ["tanaka"], "the homes that are offline")
    page.click("Offline 1")
    page.write(search="FLAT 9876")
    page.go("flat-9876", "All homes")
    page.see("1 of 10,000 homes")


def outages(scene: Scene) -> None:
    """a lost engine, site or provider is shown, and so is the deletion that it leaves unfinished"""
    valkey = Valkey(scene)
    engines = ["--database", Postgres(scene).url, "--nats", Nats(scene).url, "--cache", valkey.url]
    provider, page = Single(scene, *engines), Console(scene, WIDE)
    Single(scene, *engines, "--site", "gone", name="gone").process.stop()
    Home(provider, "smith", "default")
    add_home(provider, "weber")
    page.open(f"{provider.urls['http']}/operator#{provider.key}")
    page.click("smith")
    page.delete("smith")
    page.see("some data remain", ".result.failed")
    page.see("Partly deleted", ".tag")
    page.look_twice("partly-deleted")
    page.click(None, "[name=retire]")
    page.delete("smith")
    page.see("Deleted.", ".result.done")
    page.go("Dismiss", "All homes")
    valkey.process.kill()
    page.see("Unhealthy", "header")
    page.see("cache", ".warning")
    page.see("Unknown", "[data-home=weber]")
    page.look_twice("unhealthy")
    valkey.start()
    page.see("Healthy", "header")
    provider.process.kill()
    page.see("Offline", "header")
    page.see("The homes are shown as of", ".warning")
    page.click("weber")
    page.confirm("Suspend")
    page.see("may or may not", ".result.unknown")
    page.look("offline")


def on_insert(postgres: Postgres, statement: str) -> None:
    """Makes a store run a statement of PL/pgSQL whenever it gets readings or a cursor."""
    body = f"BEGIN {statement}; RETURN NULL; END"
    psql = partial(run, "psql", postgres.url, "-c")
    psql(f"CREATE OR REPLACE FUNCTION trap() RETURNS trigger LANGUAGE plpgsql AS $${body}$$")
    for table in ("home_readings", "home_cursors"):
        psql(f"CREATE OR REPLACE TRIGGER trap AFTER INSERT ON {table} EXECUTE FUNCTION trap()")


def moves(scene: Scene) -> None:
    """a long move is followed to its end or undone, and one that loses history needs consent"""
    postgres = Postgres(scene)
    provider, page = Single(scene, f"--series=eu={postgres.url}"), Console(scene, WIDE)
    home = Home(provider, "smith", "default")
    home.equal_history(POWER)
    until(lambda: "home_cursors" in run("psql", postgres.url, "-c", r"\dt"), True, "the tables", PATIENCE)
    page.open(f"{provider.urls['http']}/operator#{provider.key}")
    page.click("smith")
    on_insert(postgres, "RAISE 'refused'")
    page.confirm("Move")
    page.see("Moving", ".tag")
    page.see("The move waits", ".result.failed")
    page.look_twice("moving")
    page.confirm("Undo move")
    page.see("Its region is default", ".result.done")
    on_insert(postgres, "PERFORM pg_sleep(3)")
    page.confirm("Move")
    page.see("goes on", ".result.ongoing")
    on_insert(postgres, "NULL")
    page.see("Its region is eu", ".result.done")
    equal([(it["region"], it["moving_to"]) for it in provider.get("/api/homes")], [("eu", None)], "the move")
    home.equal_history(POWER)
    provider.process.stop()
    provider = Single(scene)
    page.open(f"{provider.urls['http']}/operator#{provider.key}")
    page.click("smith")
    page.confirm("Move")
    page.see("lacks the region eu", ".result.failed")
    page.fill({"way": "Without history"})
    page.click("Move")
    page.look_twice("without-history")
    page.click("Yes, move")
    page.see("Its region is default", ".result.done")


def responses(scene: Scene) -> None:
    """502 and a broken download are no success, and a module's texts stay text"""
    provider = Single(scene)
    Home(provider, "smith", "default").equal_history(POWER)
    proxy, page = Proxy(provider), Console(scene, WIDE)
    page.open(f"{proxy.url}/operator#{provider.key}")
    page.click("Add home")
    proxy.faults.update(homes=lambda _: reply(502), token=lambda _: reply(502))
    page.write(name="w" * 64 + "\n")
    page.see("may have been added", ".problem")
    texts = {"version": HOSTILE, "held": HOSTILE}
    proxy.faults["homes"] = lambda body: reply(200, json.dumps([it | texts for it in json.loads(body)]).encode())
    page.see("2 homes")
    page.look_twice("long-texts")
    page.go("Cancel", "smith")
    page.see(HOSTILE, "main .warning")
    for cut in (lambda it: (200, it[:-9], len(it)), lambda it: reply(200, b"".join(it.splitlines(True)[:-1]))):
        proxy.faults["export"] = cut
        page.click("Export")
        page.see("broke off", ".result.failed")
        page.click("Dismiss")
    page.look_twice("long-home")
    page.confirm("Replace token")
    page.see("may be void", ".result.unknown")
    equal([list(page.downloads.glob("*")), page.run("return window.pwned")], [[], None], "downloads and scripts")


main(narrow, wide, crowd, outages, moves, responses)

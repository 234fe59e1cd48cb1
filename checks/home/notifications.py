#!/usr/bin/env -S python3 -B
"""Sends notifications to a real ntfy server with TLS and logins, and compares sunrise and sunset with astral's."""
# programs: hearsay-home
# needs: conda:ntfy pip:astral,tzdata isolated
# minutes: 1

import datetime
import json
import re
import ssl
import urllib.request
from typing import Any
from zoneinfo import ZoneInfo

import astral.sun  # type: ignore[import-not-found]

from home.scene import POWER, RELAY, Module, Plug, make_certificate
from lib.harness import Scene, equal, expect, free_ports, is_listening, main, run, until


class Ntfy:
    """A server that only the user `home` may use."""

    def __init__(self, scene: Scene, **settings: str) -> None:
        self.scene, (plain, self.port) = scene, free_ports(2)
        self.authority, certificate, key = make_certificate(scene, "ntfy")
        self.env = {
            "NTFY_LISTEN_HTTP": f"127.0.0.1:{plain}",
            "NTFY_LISTEN_HTTPS": f"127.0.0.1:{self.port}",
            "NTFY_CERT_FILE": str(certificate),
            "NTFY_KEY_FILE": str(key),
            "NTFY_CACHE_FILE": str(scene.folder / "cache.db"),
            "NTFY_AUTH_FILE": str(scene.folder / "auth.db"),
            "NTFY_AUTH_DEFAULT_ACCESS": "deny-all",
            "NTFY_VISITOR_REQUEST_LIMIT_BURST": "10000",
            "NTFY_PASSWORD": "p@ss",
            **settings,
        }
        self.url = f"https://127.0.0.1:{self.port}/alerts"
        self.start()
        run("ntfy", "user", "add", "--role=admin", "home", env=self.env)
        self.token = re.findall(r"tk_\w+", run("sh", "-c", "ntfy token add home 2>&1", env=self.env))[0]

    def start(self) -> None:
        self.process = self.scene.background("ntfy", "ntfy", "serve", env=self.env)
        until(lambda: is_listening(self.port), True, "ntfy listens")

    def messages(self) -> list[Any]:
        request = urllib.request.Request(f"{self.url}/json?poll=1", headers={"Authorization": f"Bearer {self.token}"})
        tls = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=self.authority))
        with urllib.request.build_opener(urllib.request.ProxyHandler({}), tls).open(request, timeout=20) as response:
            return [(it["title"], it["message"], it["priority"]) for it in map(json.loads, response)]


def fails_with(module: Module, words: str) -> None:
    until(lambda: words in module.get("/api/status/channels")["phone"].get("error", ""), True, f"the error {words}")


def ntfy(scene: Scene) -> None:
    """an alarm waits for a trusted certificate and the right token, and a message for the server's return"""
    server, module = Ntfy(scene), Module(scene)
    module.call("PUT", "/api/channels/phone", {"ntfy": server.url}, 201)
    leak = {"device": {"identifiers": ["sink"], "name": "Spüle 💧"}, "device_class": "moisture", "state_topic": "sink"}
    client = module.connect()
    client.publish("homeassistant/binary_sensor/sink/leak/config", leak)
    client.publish("sink", "ON")
    fails_with(module, "certificate")
    module.process.kill()
    module.env = {"SSL_CERT_FILE": str(server.authority)}
    module.start()
    fails_with(module, "check the token")
    module.call("PUT", "/api/channels/phone", {"ntfy": server.url, "token": server.token})
    alarm = ("Spüle 💧", "Leak: Spüle 💧", 5)
    until(server.messages, [alarm], "the messages")
    until(lambda: module.get("/api/status/channels")["phone"]["queued"], 0, "the queue")

    server.process.kill()
    module.call("PUT", "/api/channels/phone", {"ntfy": server.url.replace("//", "//home:p%40ss@")})
    plug, text = Plug(module), 'Стирка "готова"\n{{.x}} <b>'
    when = {"device": "plug", "point": POWER, "below": 2}
    module.call("PUT", "/api/rules/laundry", {"when": when, "then": {"notify": text}}, 201)
    plug.report(1)
    fails_with(module, "cannot reach")
    server.start()
    until(server.messages, [alarm, ("plug", text, 3)], "the messages")
    equal(module.get("/api/status/channels")["phone"]["dropped"], 0, "dropped notifications")


def quota(scene: Scene) -> None:
    """ordinary messages leave a part of the server's daily quota for an alarm"""
    server = Ntfy(scene, NTFY_VISITOR_MESSAGE_DAILY_LIMIT="12", NTFY_AUTH_DEFAULT_ACCESS="read-write")
    module = Module(scene)
    module.process.kill()
    module.env = {"SSL_CERT_FILE": str(server.authority), "HEARSAY_HOME_NTFY_DAILY_LIMIT": "12"}
    module.start()
    module.call("PUT", "/api/channels/phone", {"ntfy": server.url}, 201)

    plug = Plug(module)
    when = {"device": "plug", "point": POWER, "below": 2}
    module.call("PUT", "/api/rules/chatty", {"when": when, "then": [{"notify": f"{n}"} for n in range(14)]}, 201)
    plug.report(1)
    fails_with(module, "kept for alarms")

    client = module.connect()
    client.publish("homeassistant/binary_sensor/sink/leak/config", {"device_class": "moisture", "state_topic": "sink"})
    client.publish("sink", "ON")
    until(lambda: [priority for _, _, priority in server.messages()], [3] * 9 + [5], "the priorities of the messages")


def sun(scene: Scene) -> None:
    """the next sunrise and sunset on a Monday are within three minutes of astral's"""
    module = Module(scene)
    Plug(module)
    then = {"device": "plug", "point": RELAY, "value": True}
    for zone, north, east in [
        ("Europe/Berlin", 52.52, 13.4),
        ("America/Los_Angeles", 34.05, -118.24),
        ("Australia/Adelaide", -34.93, 138.6),
        ("Asia/Kathmandu", 27.7, 85.3),
        ("Pacific/Apia", -13.8, -171.8),
    ]:
        module.call("PUT", "/api/place", {"zone": zone, "latitude": north, "longitude": east})
        for event in ("sunrise", "sunset"):
            module.request("PUT", f"/api/rules/{event}", {"when": {"at": event, "days": ["mon"]}, "then": then})
            seconds = module.get(f"/api/status/rules/{event}")["next"] / 1000
            ours = datetime.datetime.fromtimestamp(seconds, ZoneInfo(zone))
            theirs = getattr(astral.sun, event)(astral.Observer(north, east), ours.date(), zone)
            is_close = abs(seconds - theirs.timestamp()) < 180
            expect(ours.weekday() == 0 and is_close, f"the {event} in {zone} is at {theirs}, not {ours}")


if __name__ == "__main__":
    main(ntfy, quota, sun)

#!/usr/bin/env -S python3 -B
"""Exceeds each limit of the module under a cap on its memory. The module must still serve afterwards."""
# programs: hearsay-home
# needs: deb:mosquitto deb:mosquitto_pub=mosquitto-clients isolated
# minutes: 3

import contextlib
import http.client
import json
import socket
import time

from home.mqtt_client import Client
from home.scene import DAY, MIB, POWER, RELAY, Module, Mosquitto, Plug, add_past, capped, connect, sensor
from lib.harness import Scene, equal, expect, main, until


def try_connect(module: Module) -> Client | None:
    try:
        return module.connect()
    except ConnectionError:
        return None


def connections(scene: Scene) -> None:
    """MQTT connections beyond 1,000 are refused, until others end"""
    with capped(scene, 100) as plug:
        attempts = [try_connect(plug.module) for _ in range(1100)]
        clients = [client for client in attempts if client]
        # The plug has two.
        equal(len(clients), 998, "accepted connections")
        plug.module.reported("connections")
        plug.works()
        for client in clients[:10]:
            client.close()
        until(lambda: try_connect(plug.module) is not None, True, "a new client is accepted")


def silent_connections(scene: Scene) -> None:
    """connections that never log in do not take the files that the API and the devices need"""
    with capped(scene, 100) as plug:
        address = ("127.0.0.1", plug.module.mqtt_port)
        for _ in range(1500):
            scene.enter_context(socket.create_connection(address, 10))
        start = time.monotonic()
        plug.works()
        expect(time.monotonic() - start < 10, "the API had to wait for these connections to end")
        until(lambda: try_connect(plug.module) is not None, True, "a new client is accepted", 60)


def stuck_subscribers(scene: Scene, peak: int, levels: list[int], count: int, topic: str, size: int) -> None:
    """Floods a subscriber for each QoS in `levels`. The first one must lose messages."""
    with capped(scene, peak) as plug:
        stuck = [plug.module.connect() for _ in levels]
        for qos, client in zip(levels, stuck, strict=True):
            # The kernel may otherwise grow the buffer until the whole flood fits.
            client.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 17)
            client.subscribe("flood/#", qos)
        flood = ((f"flood/{topic}", bytes(size)) for _ in range(count))
        plug.client.publish_all(flood, batch=max(1, 200_000 // (len(topic) + size)))
        plug.module.reported("subscriber_queue")
        plug.works()
        received = 0
        # The broker may also end the connection of such a subscriber.
        with contextlib.suppress(ConnectionError):
            for _ in stuck[0].messages(1):
                received += 1
        expect(0 < received < count, f"the subscriber got {received} of {count} messages")


def subscriber_queue(scene: Scene) -> None:
    """subscribers that never read lose messages beyond 20,000"""
    stuck_subscribers(scene, 100, [1], count=60_000, topic="small", size=500)


def subscriber_queue_small(scene: Scene) -> None:
    """a subscriber whose socket is full cannot hold 200 MB of small messages"""
    stuck_subscribers(scene, 160, [0], count=200_000, topic="small", size=1000)


def subscriber_queue_bytes(scene: Scene) -> None:
    """subscribers that never read cannot hold 1 GiB of large messages"""
    stuck_subscribers(scene, 250, [0, 1, 0, 1], count=1024, topic="large", size=MIB)


def subscriber_queue_topics(scene: Scene) -> None:
    """nor 1 GiB of long topics"""
    stuck_subscribers(scene, 250, [0, 1], count=18_000, topic="x" * 60_000, size=1)


def padded(power: float, size: int) -> str:
    return json.dumps({"power": power}).ljust(size)


def packet_size(scene: Scene) -> None:
    """a packet under 4 MiB is read; the sender of a larger one is disconnected"""
    with capped(scene, 100) as plug:
        module = plug.module
        plug.client.publish("plug/state", padded(1, 4 * MIB - 100))
        for size in (4 * MIB + 1, 4 * MIB + 1, 200 * MIB):
            with contextlib.suppress(ConnectionError):
                module.connect().publish("plug/state", padded(2, size))
                expect(False, f"a packet of {size} bytes was acknowledged")
        equal(module.history("plug", POWER), [1], "the readings")
        module.reported("packet_size")


def packet_size_from_broker(scene: Scene) -> None:
    """a larger packet from mosquitto is dropped, and the connection stays"""
    broker = Mosquitto(scene)
    connect(scene, broker.port).publish("old/state", padded(2, 5 * MIB), retain=True)
    with capped(scene, 100, "--broker", broker.url) as plug:
        for power, size in ((1, 4 * MIB - 100), (2, 4 * MIB + 1), (2, 200 * MIB), (3, 0)):
            plug.client.publish("plug/state", padded(power, size))
        until(lambda: plug.module.history("plug", POWER), [1, 3], "the readings")
        plug.module.reported("packet_size")
        equal(plug.module.exceeded("packet_size"), 3, "dropped packets")
        # The others are the publisher above, and the two of the plug.
        equal(broker.process.log.read_text().count("New client connected"), 4, "connections to mosquitto")


def points(scene: Scene) -> None:
    """points beyond 10,000 are listed as skipped"""
    with capped(scene, 150) as plug:
        module = plug.module
        descriptions = [sensor(f"meter{number // 10}", f"p{number % 10}") for number in range(10_100)]
        plug.client.publish_all(descriptions, retain=True)
        listed = module.get("/api/devices")["devices"]
        equal(sum(len(device["points"]) for device in listed), 10_000, "listed points")
        equal(module.metric("points"), 10_000, "points in /metrics")
        expect(descriptions[-1][0] in module.skipped(), "the last description is not listed as skipped")
        module.reported("points")

        plug.client.publish(descriptions[0][0], "", retain=True)
        plug.client.publish(*descriptions[-1], retain=True)
        plug.client.publish("meter1009/state", {"p9": 9})
        until(lambda: module.value("meter1009", "sensor.p9"), 9, "a point in the place of a removed one")


def description_size(scene: Scene) -> None:
    """a description over 256 KiB is listed as skipped, like a malformed one"""
    with capped(scene, 50) as plug:
        sizes = {"fits": 256 * 1024, "large": 256 * 1024 + 1, "huge": 3 * MIB}
        for device, size in sizes.items():
            topic, description = sensor(device, "power")
            plug.client.publish(topic, json.dumps(description).ljust(size))
        malformed = {"cut": b'{"state_topic":', "deep": b"[" * 200_000, "binary": b"\xff\xfe", "list": b"[]"}
        plug.client.publish_all((sensor(device, "power")[0], payload) for device, payload in malformed.items())
        equal({topic.split("/")[2] for topic in plug.module.skipped()}, {"large", "huge", *malformed}, "skipped")
        plug.module.get("/api/devices/fits")
        plug.module.reported("description_size")


# Two lists of 2^60 elements, each in 60 allocations.
SHARED = "{% set a = [1] %}{% set b = [1] %}" + "{% set a = [a, a] %}{% set b = [b, b] %}" * 60
TEMPLATES = {
    "loops": "{% for a in range(9999) %}{% for b in range(9999) %}{% endfor %}{% endfor %}1",
    "doubling": "{% set s = value %}" + "{% set s = s ~ s %}" * 40 + "{{ s | length }}",
    "doubling_loop": "{% set n = namespace(s=value) %}{% for a in range(40) %}{% set n.s = n.s + n.s %}{% endfor %}1",
    "repeated_text": "{{ ('x' * 99999999 ~ 'x' * 99999999) | list | length }}",
    "repeated_list": "{{ ([1] * 9999999999) | sum }}",
    "indentation": "{{ 'a\\nb' | indent(9999999999) | length }}",
    "json_indentation": "{{ [[1]] | tojson(9999999999) }}",
    "width": "{{ '%9999999999d' | format(1) | length }}",
    "precision": "{{ '%.999999999f' | format(1.5) | length }}",
    "batches": "{{ [1] | batch(9999999999, 0) | list | length }}",
    "slices": "{{ [1] | slice(9999999999) | list | length }}",
    "replacement": "{{ value" + " | replace('', value)" * 12 + " | length }}",
    "joining": "{{ range(99999) | join(range(99999) | join) | length }}",
    "shared_lists": SHARED + "{{ a }}",
    "shared_text": SHARED + "{{ (a ~ '') | length }}",
    "shared_comparison": SHARED + "{{ a < b or a == b }}",
    "shared_key": SHARED + "{{ {a: 1, b: 2}[a] }}",
    "recursion": "{% for a in [1] recursive %}{{ loop([1]) }}{% endfor %}",
    "macro": "{% macro again() %}{{ again() }}{% endmacro %}{{ again() }}",
    "nesting": "{{ " + "(" * 4000 + "none" + ")" * 4000 + " }}",
    "chain": "{{ value" + "|abs" * 2000 + " }}",
    "negations": "{{ " + "not " * 2000 + "value }}",
    "sums": "{{ value" + "+1" * 4000 + " }}",
    "attributes": "{{ value" + ".a" * 4000 + " }}",
    "length": "{{ value" + "|abs" * 50_000 + " }}",
    "power": "{{ 9 ** 9999999999 }}",
    "inclusion": "{% include 'owner-key' %}",
}


def templates(scene: Scene) -> None:
    """hostile templates give no value, and neither stall the module nor fill its memory"""
    with capped(scene, 50) as plug:
        module = plug.module
        for name, template in TEMPLATES.items():
            start = module.process.cpu_seconds()
            try:
                plug.client.publish(*sensor(name, "power", value_template=template), retain=True, timeout=20)
                for power in range(10):
                    plug.client.publish(f"{name}/state", {"power": power}, timeout=20)
                equal(module.value(name, POWER), None, f"the value from the template {name}")
            except OSError as error:
                expect(False, f"the template {name} has stopped the module: {error!r}")
            used = module.process.cpu_seconds() - start
            expect(used < 1, f"the template {name} took {used:.1f} s of CPU for ten messages")
        expect(sensor("loops", "power")[0] in module.skipped(), "the template without fuel is not listed as skipped")
        module.reported("template_fuel")


def retained_sizes(module: Module) -> dict[str, int]:
    client = module.connect()
    client.request("#")
    sizes = {message.topic: len(message.payload) for message in client.messages(3) if message.retain}
    client.close()
    return sizes


def retained_count(scene: Scene) -> None:
    """retained messages beyond 20,000 are not kept, but the kept ones still change"""
    with capped(scene, 100) as plug:
        plug.client.publish_all(((f"kept/{number}", "1") for number in range(21_000)), retain=True)
        plug.client.publish("kept/0", "22", retain=True)
        kept = retained_sizes(plug.module)
        equal((len(kept), kept["kept/0"], "kept/20999" in kept), (20_000, 2, False), "count, first and last")
        equal(plug.module.query("SELECT count(*) FROM retained WHERE topic = 'kept/20999'"), 0, "the last on disk")
        plug.module.reported("retained")


def retained_bytes(scene: Scene) -> None:
    """retained messages beyond 64 MiB are not kept, until others are cleared"""
    with capped(scene, 300) as plug:
        plug.client.publish_all(((f"kept/{number}", bytes(MIB)) for number in range(600)), retain=True, batch=1)
        total = sum(retained_sizes(plug.module).values())
        expect(62 * MIB < total <= 64 * MIB, f"{total} bytes are retained")
        plug.module.reported("retained")
        plug.client.publish_all([("kept/0", b""), ("kept/new", bytes(MIB))], retain=True)
        expect("kept/new" in retained_sizes(plug.module), "a message in the place of a cleared one is not kept")


def remembered(scene: Scene) -> None:
    """the last messages of unknown topics, and descriptions that are not retained, stay within bounds too"""
    with capped(scene, 300) as plug:
        plug.client.publish_all(((f"large/{number}", bytes(MIB)) for number in range(600)), batch=1)
        plug.client.publish_all((f"small/{number}/{'x' * 2000}", "1") for number in range(100_000))
        descriptions = (sensor(f"wordy{number}", "power", note="x" * 250_000) for number in range(2500))
        plug.client.publish_all(descriptions, batch=4)


def refuse(module: Module, field: str, method: str, path: str, body: object = None) -> None:
    equal(module.call(method, path, body, 400).get("field"), field, f"the field that {method} {path:.60} names")


def fields(scene: Scene) -> None:
    """a wrong id, name, text, type, range or number of buckets is a 400 that names the field"""
    with capped(scene, 50) as plug:
        module, order = plug.module, {"device": "plug", "point": RELAY, "value": True}
        for name in ("Upper", "a.b", "x" * 65):
            refuse(module, "id", "PUT", f"/api/commands/{name}", order)
        for name in ("rule:a", " ", "x" * 65):
            refuse(module, "name", "POST", "/api/keys", {"name": name, "role": "member"})
        module.add_key("x" * 64, "member")
        for field in ("name", "room"):
            refuse(module, field, "PATCH", "/api/devices/plug", {field: "é" * 128})
            module.call("PATCH", "/api/devices/plug", {field: "é" * 127 + "e"})
        plug.client.publish("homeassistant/number/dial/level/config", {"command_topic": "dial", "min": 1, "max": 5})
        dial = {"device": "dial", "point": "number.level"}
        for wrong in (order | {"value": 1}, dial | {"value": 6}, dial | {"value": 0}, dial | {"value": "1"}):
            refuse(module, "value", "PUT", "/api/commands/a", wrong)
        history = f"/api/history?device=plug&point={POWER}&from=0&step=1"
        refuse(module, "step", "GET", f"{history}&to=5001")
        module.get(f"{history}&to=5000")


def sizes(scene: Scene) -> None:
    """a body over 1 MiB and settings over 256 KiB are a 413"""
    with capped(scene, 50) as plug:
        module = plug.module
        module.call("PATCH", "/api/devices/plug", b"{}".ljust(MIB))
        for _ in range(3):
            module.call("PATCH", "/api/devices/plug", b"{}".ljust(MIB + 1), 413)
        module.reported("body_size")
        guest = {"role": "guest", "devices": [f"{number:0200}" for number in range(50)]}
        statuses = [module.request("POST", "/api/keys", guest | {"name": f"k{number}"})[0] for number in range(30)]
        # Each key takes a little more than 10,000 bytes.
        equal(statuses, [201] * 25 + [413] * 5, "statuses of new keys")
        module.reported("settings_size")
        module.call("DELETE", "/api/keys/k0", status=204)
        module.call("POST", "/api/keys", guest | {"name": "k0"}, 201)


def open_commands(scene: Scene) -> None:
    """a command beyond 100 open ones is a 429, and is not sent"""
    with capped(scene, 50) as plug:
        module = plug.module
        for status in [201] * 100 + [429] * 10:
            module.switch("plug", True, status, expires_at=module.now() + 59_000)
        equal(plug.commands(), [b"ON"] * 100, "published commands")
        module.reported("open_commands")
        plug.client.publish("plug/relay", "ON")


def open_stream(module: Module) -> http.client.HTTPResponse:
    connection = module.scene.enter_context(contextlib.closing(module.send("GET", "/api/stream")))
    response = module.scene.enter_context(connection.getresponse())
    # The response keeps the socket open by itself.
    if connection.sock:
        connection.sock.close()
    return response


def streams(scene: Scene) -> None:
    """a stream beyond 32 is a 429, and streams that nobody reads hold little"""
    with capped(scene, 100) as plug:
        module = plug.module
        # Long names make each event large, so that the sockets' buffers fill.
        plug.client.publish_all(sensor("plug", f"p{number}".ljust(200, "x")) for number in range(100))
        opened = [open_stream(module) for _ in range(35)]
        equal([stream.status for stream in opened], [200] * 32 + [429] * 3, "statuses of streams")
        module.reported("streams")
        for power in range(150):
            plug.client.publish("plug/state", {"power": power})
            time.sleep(0.05)
        for stream in opened:
            stream.close()
        until(lambda: open_stream(module).status, 200, "the status of a new stream")


def pages(scene: Scene) -> None:
    """an answer has at most 5,000 readings, and `next` leads to the rest"""
    module = Module(scene)
    Plug(module).report(1)
    end = module.now() - DAY
    times = range(end - 12_000, end)
    add_past(module, times)
    start, counts, read = times[0], [], []
    while start is not None:
        page = module.get(f"/api/history?device=plug&point={POWER}&from={start}&to={end}")
        counts.append(len(page["readings"]))
        read += [at for at, _ in page["readings"]]
        start = page["next"]
    equal((counts, read), ([5000, 5000, 2000], list(times)), "pages and their times")


if __name__ == "__main__":
    main(
        connections,
        silent_connections,
        subscriber_queue,
        subscriber_queue_small,
        subscriber_queue_bytes,
        subscriber_queue_topics,
        packet_size,
        packet_size_from_broker,
        points,
        description_size,
        templates,
        retained_count,
        retained_bytes,
        remembered,
        fields,
        sizes,
        open_commands,
        streams,
        pages,
    )

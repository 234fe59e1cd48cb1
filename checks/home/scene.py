"""Shared parts of the checks: a module and a mosquitto on loopback, devices, assertions and a main function."""

import contextlib
import http.client
import itertools
import json
import os
import re
import resource
import select
import signal
import socket
import sqlite3
import ssl
import subprocess
import sys
import tempfile
import time
import traceback
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any
from urllib.parse import urlencode, urlsplit

from home.mqtt_client import Client

MIB = 1 << 20
HOUR, DAY = 3_600_000, 86_400_000
# An allocation beyond this aborts a capped module. The limit counts reserved memory too, so it is above each peak.
DATA_LIMIT = 512 * MIB
MAX_LOG_LINES = 20
command_numbers = itertools.count()


class Failure(Exception):
    pass


def expect(condition: object, what: str) -> None:
    if not condition:
        raise Failure(what)


def equal(got: object, wanted: object, what: str) -> None:
    expect(got == wanted, f"{what}: expected {wanted!r:.400}, got {got!r:.400}")


def until(get: Callable[[], object], wanted: object, what: str, seconds: float = 20) -> None:
    deadline = time.monotonic() + seconds
    while (got := get()) != wanted and time.monotonic() < deadline:
        time.sleep(0.1)
    equal(got, wanted, f"{what}, after {seconds} s")


def run(*command: object, code: int = 0, env: Mapping[str, str] | None = None) -> str:
    """Runs a command that must exit with `code`. Returns its output, and after a failure its errors too."""
    words = [str(word) for word in command]
    done = subprocess.run(words, capture_output=True, text=True, timeout=120, env={**os.environ, **(env or {})})
    expect(done.returncode == code, f"{' '.join(words):.400}: exit code {done.returncode}: {done.stdout}{done.stderr}")
    return done.stdout + (done.stderr if code else "")


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return int(listener.getsockname()[1])


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


class Scene(contextlib.ExitStack):
    """The folder, processes and connections of one check, all of which end with it."""

    def __init__(self, program: Path) -> None:
        super().__init__()
        self.program = program
        self.folder = Path(self.enter_context(tempfile.TemporaryDirectory(prefix="hearsay-home-")))

    def spawn(self, name: str, *command: object, env: Mapping[str, str] | None = None) -> "Process":
        return Process(self, name, [str(word) for word in command], env or {})

    def connect(self, port: int, password: str = "") -> Client:
        return self.enter_context(contextlib.closing(Client(port, password)))


class Process:
    """A child whose standard output is a pipe and whose errors go to NAME.log."""

    def __init__(self, scene: Scene, name: str, command: list[str], env: Mapping[str, str]) -> None:
        self.log = scene.folder / f"{name}.log"
        with self.log.open("ab") as log:
            self.child = subprocess.Popen(
                command, 0, stdout=subprocess.PIPE, stderr=log, cwd=scene.folder, env={**os.environ, **env}
            )
        scene.enter_context(self.child)
        scene.callback(self.child.kill)

    def line(self, seconds: float = 30) -> str:
        """Returns the next line of output, or nothing if none comes in time."""
        assert self.child.stdout
        ready = select.select([self.child.stdout], [], [], seconds)[0]
        return self.child.stdout.readline().decode() if ready else ""

    def stop(self) -> None:
        self.child.terminate()
        equal(self.child.wait(30), 0, f"exit code of {self.log.stem} after SIGTERM")

    def memory(self, field: str) -> float:
        """Returns a field of /proc/PID/status in MiB."""
        found = re.search(rf"{field}:\s*(\d+) kB", Path(f"/proc/{self.child.pid}/status").read_text())
        if not found:
            raise Failure(f"{self.log.stem} has ended with {self.child.poll()}")
        return int(found[1]) / 1024

    def cpu_seconds(self) -> float:
        # The clock id of clock_getcpuclockid(3), which Python lacks. /proc would count only in steps of 10 ms.
        return time.clock_gettime(~self.child.pid << 3 | 2)


class Mosquitto:
    """A broker that admits everyone at `port`. `settings` are further lines of its configuration."""

    def __init__(self, scene: Scene, *settings: str) -> None:
        self.port = free_port()
        self.url = f"mqtt://127.0.0.1:{self.port}"
        self.scene, self.file = scene, scene.folder / f"mosquitto-{self.port}.conf"
        # As root it would change to a user who cannot read the scene's folder.
        lines = ["user root", "per_listener_settings true", f"listener {self.port} 127.0.0.1", "allow_anonymous true"]
        self.file.write_text("\n".join([*lines, *settings, ""]))
        self.start()

    def start(self) -> None:
        self.process = self.scene.spawn("mosquitto", "mosquitto", "-c", self.file)
        until(lambda: is_listening(self.port), True, "mosquitto listens")


class Module:
    """A running `hearsay-home module`. `prefix` is a command that executes it, such as prlimit."""

    def __init__(
        self,
        scene: Scene,
        *flags: object,
        name: str = "module",
        data: Path | None = None,
        prefix: Sequence[str] = (),
        env: Mapping[str, str] | None = None,
    ) -> None:
        self.scene, self.name, self.env, self.created = scene, name, env, time.monotonic()
        self.data = data or scene.folder / name
        self.embedded = "--broker" not in flags
        listeners = ["--http", "--grpc", "--mqtt"] if self.embedded else ["--http", "--grpc"]
        addresses = [f"{flag}=127.0.0.1:0" for flag in listeners]
        self.command_line = [*prefix, scene.program, "module", "--data", self.data, *addresses, *flags]
        # Set by a check that gives the module a certificate.
        self.trust: ssl.SSLContext | None = None
        self.start()

    def start(self) -> None:
        self.process = self.scene.spawn(self.name, *self.command_line, env=self.env)
        expect(line := self.process.line(60), f"{self.name} did not become ready")
        self.urls: dict[str, str] = json.loads(line)
        self.key = (self.data / "owner-key").read_text().strip()
        self.password = (self.data / "mqtt-password").read_text().strip() if self.embedded else ""
        self.mqtt_port = self.port("mqtt")

    def port(self, protocol: str) -> int:
        return urlsplit(self.urls[protocol]).port or 0

    def connect(self) -> Client:
        return self.scene.connect(self.mqtt_port, self.password)

    def send(self, method: str, path: str, body: object = None, key: str = "") -> http.client.HTTPConnection:
        """Sends a request on a new connection, and leaves the response to the caller."""
        connection = (
            http.client.HTTPSConnection("127.0.0.1", self.port("http"), timeout=60, context=self.trust)
            if self.trust
            else http.client.HTTPConnection("127.0.0.1", self.port("http"), timeout=60)
        )
        headers = {"authorization": f"Bearer {key or self.key}", "content-type": "application/json"}
        data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
        # A server may refuse a large body, and close, before all of it is sent.
        with contextlib.suppress(BrokenPipeError, ConnectionResetError):
            connection.request(method, path, data, headers)
        return connection

    def request(self, method: str, path: str, body: object = None, key: str = "") -> tuple[int, Any]:
        with contextlib.closing(self.send(method, path, body, key)) as connection:
            response = connection.getresponse()
            content = response.read().decode()
        return response.status, json.loads(content) if "json" in response.getheader("content-type", "") else content

    def call(self, method: str, path: str, body: object = None, status: int = 200, key: str = "") -> Any:
        got, content = self.request(method, path, body, key)
        equal(got, status, f"status of {method} {path:.100} ({content!r:.300})")
        return content

    def get(self, path: str) -> Any:
        return self.call("GET", path)

    def now(self) -> int:
        return int(self.get("/api/session")["now"])

    def value(self, device: str, point: str) -> object:
        status, content = self.request("GET", f"/api/devices/{device}")
        return content["points"].get(point, {}).get("value") if status == 200 else None

    def history(self, device: str, point: str, **query: int) -> list[Any]:
        """Returns the values of the first page of readings."""
        path = "/api/history?" + urlencode({"device": device, "point": point, **query})
        return [value for _, value in self.get(path)["readings"]]

    def skipped(self) -> dict[str, str]:
        return {entry["topic"]: entry["reason"] for entry in self.get("/api/devices")["skipped"]}

    def add_key(self, name: str, role: str, **fields: object) -> str:
        return str(self.call("POST", "/api/keys", {"name": name, "role": role, **fields}, 201)["key"])

    def switch(self, device: str, value: object, status: int = 201, **fields: object) -> Any:
        """Commands a plug under a new id."""
        body = {"device": device, "point": RELAY, "value": value, **fields}
        return self.call("PUT", f"/api/commands/c{next(command_numbers)}", body, status)

    def state(self, command: Mapping[str, Any]) -> str:
        return str(self.get(f"/api/commands/{command['id']}")["state"])

    def metric(self, name: str) -> float:
        found = re.search(rf"^hearsay_home_{re.escape(name)} (\S+)$", self.get("/metrics"), re.MULTILINE)
        if not found:
            raise Failure(f"/metrics lacks hearsay_home_{name}")
        return float(found[1])

    def exceeded(self, limit: str) -> float:
        return self.metric(f'limit_exceeded_total{{limit="{limit}"}}')

    def reported(self, limit: str) -> None:
        """Checks that an excess has been counted, and logged at most once a minute."""
        until(lambda: self.exceeded(limit) > 0, True, f"/metrics counts the limit {limit}")
        field = f'limit="{limit}"'
        until(lambda: field in self.process.log.read_text(), True, f"the log names the limit {limit}")
        lines = self.process.log.read_text().count(field)
        minutes = (time.monotonic() - self.created) // 60
        expect(lines <= 1 + minutes, f"{lines} lines about the limit {limit} in {minutes} full minutes")

    def query(self, statement: str) -> Any:
        return query(self.data / "home.db", statement)


def query(database: Path, statement: str) -> Any:
    """Returns the first column of the first row."""
    with contextlib.closing(sqlite3.connect(database, timeout=30)) as connection:
        return connection.execute(statement).fetchone()[0]


def add_past(module: Module, times: range) -> None:
    """Restarts a module with a further reading of each number at each of these times."""
    module.process.stop()
    with contextlib.closing(sqlite3.connect(module.data / "home.db")) as database, database:
        database.execute("PRAGMA cache_size = -200000")
        database.executemany(
            "INSERT INTO readings (point, at, value) "
            "SELECT id, ?1, (?1 / 1000 + id) % 997 / 10.0 FROM points WHERE point LIKE 'sensor.%'",
            ((at,) for at in times),
        )
    module.start()


# ---- devices ----

RELAY, POWER = "switch.relay", "sensor.power"


def sensor(device: str, name: str, **fields: object) -> tuple[str, object]:
    """Returns the topic and description of the number `sensor.NAME`, a field of the JSON on DEVICE/state."""
    return f"homeassistant/sensor/{device}/{name}/config", {
        "device": {"identifiers": [device], "name": device},
        "name": name,
        "unique_id": f"{device}_{name}",
        "state_topic": f"{device}/state",
        "value_template": f"{{{{ value_json.{name} }}}}",
        "unit_of_measurement": "W",
        **fields,
    }


def plug(device: str) -> Iterator[tuple[str, object]]:
    """Yields the descriptions of POWER and of RELAY, which listens on DEVICE/set and reports on DEVICE/relay."""
    yield sensor(device, "power")
    topics = {"state_topic": f"{device}/relay", "command_topic": f"{device}/set"}
    yield f"homeassistant/switch/{device}/relay/config", {"device": {"identifiers": [device], "name": device}, **topics}


class Plug:
    """A plug that the module has found. It obeys only when a check says so."""

    def __init__(self, module: Module, name: str = "plug") -> None:
        self.module, self.name = module, name
        self.client, self.listener = module.connect(), module.connect()
        self.listener.subscribe(f"{name}/set")
        self.client.publish_all(plug(name), retain=True)
        self.client.publish(f"{name}/relay", "OFF")
        until(lambda: module.value(name, RELAY), False, f"the relay of {name}")

    def report(self, power: float) -> None:
        self.client.publish(f"{self.name}/state", {"power": power})
        until(lambda: self.module.value(self.name, POWER), power, f"the power of {self.name}")

    def commands(self, silence: float = 0.5) -> list[bytes]:
        return [message.payload for message in self.listener.messages(silence)]

    def obey(self, payload: bytes) -> None:
        """Awaits this command, and reports the new state."""
        message = next(self.listener.messages(10), None)
        equal(message and message.payload, payload, f"the command for {self.name}")
        self.client.publish(f"{self.name}/relay", payload)

    def works(self) -> None:
        """Checks that a reading is stored and a command confirmed."""
        power = next(command_numbers) + 0.5
        self.report(power)
        until(lambda: power in self.module.history(self.name, POWER), True, "the reading is in the history")
        wanted = not self.module.value(self.name, RELAY)
        command = self.module.switch(self.name, wanted)
        self.obey(b"ON" if wanted else b"OFF")
        until(lambda: self.module.state(command), "confirmed", "the state of the command")


@contextlib.contextmanager
def capped(scene: Scene, peak: int, *flags: object, data: Path | None = None) -> Iterator[Plug]:
    """Yields the plug of a new module. The module must stay below `peak` MiB resident, and still serve at the end."""
    # The soft limit on files is the usual default of a shell.
    module = Module(scene, *flags, data=data, prefix=["prlimit", f"--data={DATA_LIMIT}", "--nofile=1024:", "--core=0"])
    plug = Plug(module)
    yield plug
    plug.works()
    module.get("/health")
    used, lines = module.process.memory("VmHWM"), len(module.process.log.read_text().splitlines())
    print(f"   peak {used:.0f} of {peak} MiB")
    expect(used < peak, f"the module used {used:.0f} MiB")
    expect(lines <= MAX_LOG_LINES, f"the module logged {lines} lines")
    module.process.stop()


def make_certificate(scene: Scene, name: str, host: str = "IP:127.0.0.1") -> tuple[Path, Path, Path]:
    """Returns the files of a new authority, a certificate that it has signed, and the certificate's key."""
    authority, authority_key, certificate, key = (scene.folder / f"{name}.{end}" for end in ("ca", "cak", "pem", "key"))
    new = "openssl req -x509 -days 2 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256".split()
    run(*new, "-subj", f"/CN={name} authority", "-keyout", authority_key, "-out", authority)
    extensions = ["-addext", f"subjectAltName={host}", "-addext", "basicConstraints=CA:FALSE"]
    signer = ["-CA", authority, "-CAkey", authority_key]
    run(*new, "-subj", f"/CN={name}", *signer, *extensions, "-keyout", key, "-out", certificate)
    return authority, certificate, key


# ---- running ----


def prepare_process() -> None:
    """Allows many connections, and lets SIGTERM clean up."""
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))


def passes(program: Path, check: Callable[[Scene], None]) -> bool:
    start = time.monotonic()
    with Scene(program) as scene:
        try:
            check(scene)
        except Exception:
            print(f"FAILED {check.__name__}\n{traceback.format_exc()}", end="", flush=True)
            for log in sorted(scene.folder.glob("*.log")):
                for line in log.read_text(errors="replace").splitlines()[-10:]:
                    print(f"  {log.name}: {line:.300}", flush=True)
            return False
    print(f"ok {check.__name__}: {check.__doc__} ({time.monotonic() - start:.0f} s)", flush=True)
    return True


def main(*checks: Callable[[Scene], None]) -> None:
    """Runs all checks, or those that the command line names. A failed one does not stop the others."""
    known = {check.__name__: check for check in checks}
    if len(sys.argv) < 2 or not set(sys.argv[2:]) <= set(known):
        sys.exit(f"usage: {sys.argv[0]} PROGRAM [CHECK...], of: {' '.join(known)}")
    prepare_process()
    program = Path(sys.argv[1]).resolve()
    if failed := [name for name in sys.argv[2:] or known if not passes(program, known[name])]:
        sys.exit(f"FAILED: {' '.join(failed)}")

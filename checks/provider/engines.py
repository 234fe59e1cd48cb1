"""The engines of a provider on loopback. Each keeps its port and its files when it is killed and started again."""

import contextlib
import http.client
import os
import shutil
import signal
import socket
import subprocess
import tempfile
from pathlib import Path

from lib.harness import Scene, equal, free_port, is_listening, run, until


class Engine:
    name: str
    scheme: str
    path = ""

    def __init__(self, scene: Scene) -> None:
        self.scene, self.port = scene, free_port()
        self.url = f"{self.scheme}127.0.0.1:{self.port}{self.path}"
        self.folder = Path(scene.enter_context(tempfile.TemporaryDirectory(prefix=f"hearsay-{self.name}-")))
        self.command = self.prepare()
        self.start()

    def prepare(self) -> list[object]:
        """Creates the engine's files, and returns its command."""
        raise NotImplementedError

    def is_ready(self) -> bool:
        return is_listening(self.port)

    def start(self) -> None:
        self.process = self.scene.background(self.name, *self.command, cwd=Path("/"))
        self.scene.callback(self.end)
        self.process.wait_for(self.is_ready, self.name, 90)
        equal(self.process.child.poll(), None, f"exit code of {self.name}")

    def kill(self) -> None:
        self.process.kill()

    def end(self) -> None:
        self.kill()


class Postgres(Engine):
    name, scheme, path = "postgres", "postgres://hearsay@", "/postgres"

    def prepare(self) -> list[object]:
        user = []
        # PostgreSQL refuses to run as root.
        if os.getuid() == 0:
            shutil.chown(self.folder, "nobody")
            user = "setpriv --reuid nobody --regid nogroup --clear-groups".split()
        flags = "--no-sync --auth trust --username hearsay --encoding UTF8 --locale C.UTF-8".split()
        run(*user, "initdb", *flags, "--pgdata", self.folder)
        # Without fsync, commits still survive a kill. Shared memory in files leaves nothing in /dev/shm.
        settings = ["listen_addresses=127.0.0.1", "fsync=off", "dynamic_shared_memory_type=mmap"]
        return [*user, "postgres", "-D", self.folder, "-p", self.port, "-k", "", *(f"--{it}" for it in settings)]

    def is_ready(self) -> bool:
        return subprocess.run(["pg_isready", "--quiet", "--dbname", self.url]).returncode == 0

    def end(self) -> None:
        # SIGKILL would leave a segment of shared memory behind.
        self.process.child.send_signal(signal.SIGQUIT)
        self.process.child.wait(30)

    def kill(self) -> None:
        """Kills the server with its backends, which would keep a new server from starting."""
        child = self.process.child
        child.send_signal(signal.SIGSTOP)
        backends = subprocess.run(["pgrep", "-P", str(child.pid)], capture_output=True, text=True).stdout.split()
        for backend in backends:
            os.kill(int(backend), signal.SIGKILL)
        super().kill()
        until(lambda: list(filter(is_running, backends)), [], "backends of postgres after SIGKILL", 30)


class DurablePostgres(Postgres):
    def prepare(self) -> list[object]:
        return [*super().prepare(), "--fsync=on"]


def is_running(pid: str) -> bool:
    try:
        return "State:\tZ" not in Path(f"/proc/{pid}/status").read_text()
    except OSError:
        return False


class Nats(Engine):
    name, scheme = "nats", "nats://"

    def prepare(self) -> list[object]:
        return ["nats-server", "-a", "127.0.0.1", "-p", self.port]


class Valkey(Engine):
    name, scheme = "valkey", "redis://"

    def prepare(self) -> list[object]:
        return ["valkey-server", "--bind", "127.0.0.1", "--port", self.port, "--dir", self.folder, "--save", ""]

    def flush(self) -> None:
        with socket.create_connection(("127.0.0.1", self.port), 30) as connection:
            connection.sendall(b"FLUSHALL\r\n")
            equal(connection.recv(100), b"+OK\r\n", "the response to FLUSHALL")

    def size(self) -> int:
        with socket.create_connection(("127.0.0.1", self.port), 30) as connection:
            connection.sendall(b"DBSIZE\r\n")
            return int(connection.recv(100)[1:])


class Influx(Engine):
    name, scheme, path = "influx", "http://", "/home"

    def prepare(self) -> list[object]:
        file = self.folder / "influxdb.conf"
        # Debian's build calls the first setting reporting-enabled, and the original reporting-disabled.
        file.write_text(f"""
            reporting-enabled = false
            reporting-disabled = true
            bind-address = "127.0.0.1:{free_port()}"
            [meta]
            dir = "{self.folder}/meta"
            [data]
            dir = "{self.folder}/data"
            wal-dir = "{self.folder}/wal"
            query-log-enabled = false
            [monitor]
            store-enabled = false
            [http]
            bind-address = "127.0.0.1:{self.port}"
            log-enabled = false
        """)
        return ["influxd", "-config", file]

    def write(self, lines: str) -> None:
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=60)) as connection:
            connection.request("POST", "/write?db=home&precision=ms", lines)
            equal(connection.getresponse().status, 204, "the status of a write")

    def series(self) -> str:
        """Returns the names of all series, as JSON."""
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=60)) as connection:
            connection.request("GET", "/query?db=home&q=SHOW+SERIES")
            return connection.getresponse().read().decode()

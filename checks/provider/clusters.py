"""Patroni, NATS and Valkey on three machines, with the files of home/deploy and the commands of the guide."""

import contextlib
import os
import shutil
import socket
import threading
import time
from collections.abc import Iterator
from pathlib import Path

from lib.harness import Failure, Scene, call, run, until, wait_for
from lib.machines import HOSTS, Machine

DEPLOY = Path(__file__).resolve().parents[2] / "home/deploy"
PASSWORD, ENCODED_PASSWORD = "p@ss/w%rd", "p%40ss%2Fw%25rd"
# PostgreSQL leaves Patroni's process group. In these namespaces it ends with Patroni, as does its shared memory.
CONFINED = ["unshare", "--pid", "--ipc", "--fork", "--mount-proc", "sh", "-ec"]
CONFINED += ['mount -t tmpfs shm /dev/shm; exec setpriv --reuid nobody --regid nogroup --clear-groups "$@"', "sh"]


class Patroni:
    """etcd, Patroni and PostgreSQL on each machine. The first machine starts as the primary."""

    def __init__(self, scene: Scene, machines: list[Machine], *databases: str) -> None:
        self.scene, self.machines, self.primary = scene, machines, machines[0]
        scene.folder.chmod(0o711)
        self.file = shutil.copy(DEPLOY / "patroni.yml", scene.folder)
        for machine in machines:
            self.start_etcd(machine)
        self.start_patroni(self.primary)
        wait_for(lambda: self.status(self.primary, "primary"), "the first primary")
        for machine in self.standbys():
            self.start_patroni(machine)
        self.await_standbys()
        self.sql(f"CREATE ROLE home LOGIN PASSWORD '{PASSWORD}'")
        for name in databases:
            self.sql(f"CREATE DATABASE {name} OWNER home")

    def start_etcd(self, machine: Machine) -> None:
        lines = (DEPLOY / "etcd.env").read_text().splitlines()
        env = dict(line.split("=", 1) for line in lines if not line.startswith("#")) | {"ETCD_NAME": machine.name}
        env["ETCD_LISTEN_CLIENT_URLS"] = env["ETCD_ADVERTISE_CLIENT_URLS"] = f"http://{machine.host}:2379"
        env["ETCD_LISTEN_PEER_URLS"] = env["ETCD_INITIAL_ADVERTISE_PEER_URLS"] = f"http://{machine.host}:2380"
        machine.serve("etcd", 2379, "etcd", env=env)

    def variables(self, machine: Machine) -> dict[str, str]:
        env = {"PATRONI_NAME": machine.name, "PATRONI_RESTAPI_USERNAME": "patroni"}
        env |= {f"PATRONI_{login}_PASSWORD": PASSWORD for login in ("SUPERUSER", "REPLICATION", "RESTAPI")}
        for part, port in (("RESTAPI", 8008), ("POSTGRESQL", 5432)):
            env[f"PATRONI_{part}_LISTEN"] = env[f"PATRONI_{part}_CONNECT_ADDRESS"] = f"{machine.host}:{port}"
        # The rest is needed only because the packages are not installed.
        env["HOME"] = f"{self.scene.folder}/{machine.name}.postgres"
        env["PATRONI_POSTGRESQL_DATA_DIR"] = f"{env['HOME']}/data"
        env["PATRONI_POSTGRESQL_BIN_DIR"] = str(Path(shutil.which("initdb") or "").resolve().parent)
        return env | {"PYTHONPATH": f"{os.environ.get('CHECK_PACKAGES', '')}/usr/lib/python3/dist-packages"}

    def start_patroni(self, machine: Machine) -> None:
        env = self.variables(machine)
        run("install", "-d", "-o", "nobody", env["HOME"])
        machine.serve("patroni", 8008, *CONFINED, "patroni", self.file, env=env)

    def control(self, *arguments: str) -> None:
        run("patronictl", "-c", self.file, *arguments, "--force", env=self.variables(self.primary))

    def status(self, machine: Machine, role: str) -> bool:
        with contextlib.suppress(Failure, OSError):
            return bool(call("GET", f"http://{machine.host}:8008/{role}"))
        return False

    def sql(self, statement: str, database: str = "postgres") -> str:
        url = f"postgres://postgres:{ENCODED_PASSWORD}@{self.primary.host}/{database}"
        return run("psql", url, "-XAtc", statement).strip()

    def standbys(self) -> list[Machine]:
        return [machine for machine in self.machines if machine is not self.primary]

    def synchronous(self) -> Machine:
        return wait_for(lambda: [it for it in self.standbys() if self.status(it, "sync")], "a synchronous standby")[0]

    def await_standbys(self) -> None:
        def streaming() -> str:
            time.sleep(1)
            return self.sql("SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming' AND replay_lsn > '0/0'")

        until(streaming, "2", "the standbys that follow the primary", 120)
        self.synchronous()

    def promotions(self, machine: Machine) -> int:
        log = self.scene.folder / f"{machine.name}-patroni.log"
        return log.read_text().count("database system is ready to accept connections")

    def await_promotion(self) -> float:
        """Returns the time at which one of the standbys leaves recovery, by PostgreSQL's own log."""
        before = {machine: self.promotions(machine) for machine in self.standbys()}
        self.primary = wait_for(lambda: [it for it in before if self.promotions(it) > before[it]], "a promotion")[0]
        return time.monotonic()

    @contextlib.contextmanager
    def without_replication(self) -> Iterator[None]:
        """Drops what the primary's PostgreSQL sends to the other machines."""
        nft, others = [*self.primary.inside, "nft"], ", ".join(it.host for it in self.standbys())
        rule = f"ip daddr {{ {others} }} tcp sport 5432 drop"
        run(*nft, f"table ip cut {{ chain out {{ type filter hook output priority 0; {rule}; }}; }}")
        yield
        run(*nft, "delete table ip cut")


def postgres_url(servers: str, path: str) -> str:
    return f"postgres://home:{ENCODED_PASSWORD}@{servers}/{path}{'&' if '?' in path else '?'}sslmode=prefer"


def start_nats(machine: Machine) -> None:
    machine.serve("nats", 4222, "nats-server", "-c", DEPLOY / "nats.conf", env={"ADDRESS": machine.host})


def keep_routes_busy(scene: Scene) -> None:
    """Sends messages between all NATS servers, as many homes would. NATS 2.9 does not ping a route while it sends."""
    clients, done = [scene.enter_context(socket.create_connection((it, 4222), 5)) for it in HOSTS], threading.Event()
    for client in clients:
        client.sendall(b'CONNECT {"verbose":false}\r\nSUB noise 1\r\n')

    def send() -> None:
        while not done.wait(0.3):
            for client in clients:
                with contextlib.suppress(OSError):
                    client.sendall(b"PONG\r\nPUB noise 0\r\n\r\n")

    threading.Thread(target=send).start()
    scene.callback(done.set)


class Sentinels:
    """A Valkey and a Sentinel on each machine. The first machine starts as the primary."""

    url = f"redis+sentinel://:{ENCODED_PASSWORD}@{','.join(f'{host}:26379' for host in HOSTS)}/home"

    def __init__(self, scene: Scene, machines: list[Machine]) -> None:
        self.scene, self.machines, self.primary = scene, machines, machines[0]
        for machine in machines:
            (folder := scene.folder / f"{machine.name}.valkey").mkdir()
            settings = (DEPLOY / "sentinel.conf").read_text()
            (folder / "sentinel.conf").write_text(f"{settings}sentinel auth-pass home {PASSWORD}\n")
            self.start(machine)
        self.await_replicas()

    def start(self, machine: Machine) -> None:
        folder = self.scene.folder / f"{machine.name}.valkey"
        flags = ["--bind", machine.host, "--dir", folder]
        login = ["--requirepass", PASSWORD, "--primaryauth", PASSWORD]
        role = [] if machine is self.primary else ["--replicaof", self.primary.host, "6379"]
        machine.serve("valkey", 6379, "valkey-server", *flags, *login, *role, "--save", "")
        machine.serve("sentinel", 26379, "valkey-server", folder / "sentinel.conf", "--sentinel", *flags)

    def ask(self, machine: Machine, port: int, command: str) -> str:
        login = f"AUTH {PASSWORD}\r\n" if port == 6379 else ""
        # A change of role closes the connections of clients.
        with contextlib.suppress(ConnectionError), socket.create_connection((machine.host, port), 30) as connection:
            connection.sendall(f"{login}{command}\r\n".encode())
            connection.shutdown(socket.SHUT_WR)
            return connection.makefile().read()
        return ""

    def await_replicas(self) -> None:
        def known() -> list[tuple[int, bool]]:
            views = [self.ask(it, 26379, "SENTINEL REPLICAS home\r\nSENTINEL CKQUORUM home") for it in self.machines]
            return [(it.count("master-link-status\n$2\nok\n"), "OK 3 usable" in it) for it in views]

        until(lambda: self.ask(self.primary, 6379, "INFO replication").count("state=online"), 2, "the replicas", 90)
        until(known, [(2, True)] * len(self.machines), "the replicas and peers that each Sentinel knows", 90)

    def await_promotion(self) -> float:
        others = [machine for machine in self.machines if machine is not self.primary]
        self.primary = wait_for(lambda: [it for it in others if "master" in self.ask(it, 6379, "ROLE")], "a primary")[0]
        return time.monotonic()

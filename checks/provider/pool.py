#!/usr/bin/env python3
"""Checks a provider's connections to PostgreSQL under locks, abandoned requests and commits without a response."""
# programs: hearsay-home
# needs: deb:initdb=postgresql deb:pgbouncer isolated
# minutes: 2

import contextlib
import os
import subprocess
import time
from collections.abc import Iterator

from home.scene import POWER
from lib.harness import Scene, equal, expect, main, run, until
from provider.engines import Engine, Postgres
from provider.roles import Home, Single, add_home
from provider.secured import SecuredPostgres

WAITING = "wait_event_type = 'Lock'"


def sql(url: str, *statements: str) -> str:
    return run("psql", "-XAtq", url, *(f"--command={statement}" for statement in statements)).strip()


def sessions(postgres: Postgres, condition: str = "true") -> int:
    query = f"SELECT count(*) FROM pg_stat_activity WHERE application_name ~ '^process' AND {condition}"
    return int(sql(postgres.url, query))


def configure(postgres: Postgres, name: str, value: str) -> None:
    sql(postgres.url, f"ALTER SYSTEM SET {name} = '{value}'", "SELECT pg_reload_conf()")
    until(lambda: sql(postgres.url, f"SHOW {name}"), value, name)


@contextlib.contextmanager
def locked(url: str, table: str, mode: str) -> Iterator[None]:
    with subprocess.Popen(["psql", "-XAtq", url], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as psql:
        print(f"BEGIN; LOCK {table} IN {mode} MODE; SELECT 'held';", file=psql.stdin, flush=True)
        equal(psql.stdout and psql.stdout.readline(), "held\n", f"the lock on {table}")
        yield


class Bouncer(Engine):
    name, scheme, path = "pgbouncer", "postgres://hearsay@", "/postgres"

    def __init__(self, postgres: Postgres) -> None:
        self.postgres = postgres
        super().__init__(postgres.scene)

    def prepare(self) -> list[object]:
        lines = ["[databases]", f"postgres = host=127.0.0.1 port={self.postgres.port} user=hearsay", "[pgbouncer]"]
        lines += ["listen_addr = 127.0.0.1", f"listen_port = {self.port}", "unix_socket_dir =", "auth_type = any"]
        file = self.folder / "pgbouncer.ini"
        file.write_text("\n".join([*lines, "pool_mode = transaction", ""]))
        return ["pgbouncer", *(["--user", "nobody"] if os.getuid() == 0 else []), file]


def locked_readings(scene: Scene) -> None:
    """while an index build locks the readings, commands work and no statements pile up; the history catches up"""
    postgres = Postgres(scene)
    provider = Single(scene, "--database", postgres.url)
    homes = [Home(provider, name, "default") for name in ("first", "second")]
    homes[0].equal_history(POWER)
    waiting, end = [], time.monotonic() + 25
    with locked(postgres.url, "home_readings", "SHARE"):
        while time.monotonic() < end:
            for home in homes:
                home.plug.report(end - time.monotonic())
                home.obeys()
            waiting.append(sessions(postgres, WAITING))
            expect(sessions(postgres) <= 15, "the provider has over 15 connections")
    expect(1 <= max(waiting) <= 2, f"statements that wait for the lock: {waiting}")
    for home in homes:
        home.recovers()


def abandon_charts(postgres: Postgres, url: str) -> None:
    provider = Single(postgres.scene, "--database", url)
    home = Home(provider, "first", "default")
    home.equal_history(POWER)
    charts = f"{WAITING} AND query ~ 'GROUP BY'"
    with locked(url, "home_readings", "ACCESS EXCLUSIVE"):
        for number in range(12):
            with contextlib.closing(provider.send("GET", home.history_path(step=60_000), key=home.module.key)):
                until(lambda: sessions(postgres, charts), 1, "running charts")
                if number == 11:
                    home.obeys()
            until(lambda: sessions(postgres, charts), 0, "abandoned charts", 10)
    home.recovers()


def abandoned_charts(scene: Scene) -> None:
    """the query of an abandoned chart is cancelled, over TLS"""
    postgres = SecuredPostgres(scene)
    abandon_charts(postgres, postgres.login())


def pooler(scene: Scene) -> None:
    """the same through PgBouncer in transaction mode"""
    postgres = Postgres(scene)
    abandon_charts(postgres, Bouncer(postgres).url)


def outcomes(scene: Scene) -> None:
    """a write with 503 never takes effect, and a commit that waits for a standby gets 502"""
    postgres = Postgres(scene)
    provider = Single(scene, "--database", postgres.url)
    with locked(postgres.url, "home_homes", "SHARE"):
        provider.call("POST", "/api/homes", {"name": "first"}, 503)
    add_home(provider, "first")
    configure(postgres, "synchronous_standby_names", "absent")
    problem = provider.call("POST", "/api/homes", {"name": "second"}, 502)
    expect("may or may not" in problem["detail"], f"the outcome is not called unknown: {problem}")
    configure(postgres, "synchronous_standby_names", "")
    until(lambda: [home["name"] for home in provider.get("/api/homes")], ["first", "second"], "the homes")
    sessions(postgres, "CASE WHEN application_name ~ '^process' THEN pg_terminate_backend(pid, 5000) END")
    add_home(provider, "third")


if __name__ == "__main__":
    main(locked_readings, abandoned_charts, pooler, outcomes)

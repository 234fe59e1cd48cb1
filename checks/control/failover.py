#!/usr/bin/env python3
"""A server starts although the first host of its database URL is silent, and exits when it loses its connection."""
# programs: hearsay
# needs: namespaces deb:initdb=postgresql deb:etcd=etcd-server deb:patroni isolated
# minutes: 2

import time

from lib.harness import Process, Scene, call, equal, expect, free_ports, main
from lib.machines import HOSTS, isolate, network
from provider.clusters import Patroni, postgres_url


def failover(scene: Scene) -> None:
    """the server exits after a silent primary and after a closed connection, and starts again with its data"""
    patroni = Patroni(scene, network(scene), "control")
    url = postgres_url(",".join(HOSTS), "control?target_session_attrs=primary&connect_timeout=2")
    api, listen = (f"127.0.0.1:{port}" for port in free_ports(2))
    flags = ["--data", scene.folder / "server", "--http", api, "--listen", listen, "--database", url]

    def serve(name: str) -> Process:
        start, server = time.monotonic(), scene.background(name, scene.program, "server", *flags)
        server.logged("(serving)", 30)
        print(f"   {name} server: serves after {time.monotonic() - start:.1f} s")
        return server

    def exits(server: Process) -> None:
        equal(server.child.wait(60), 1, "the exit code after a lost connection")
        expect("connection to the database is lost" in server.log.read_text(), "the log does not name the database")

    server = serve("first")
    password = (scene.folder / "server/first-password").read_text().strip()
    token = call("POST", f"http://{api}/api/login", {"name": "admin", "password": password})["token"]
    patroni.primary.silence()
    patroni.await_promotion()
    exits(server)

    server = serve("second")
    call("GET", f"http://{api}/api/hosts", token=token)
    patroni.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = 'control'")
    exits(server)


isolate()
main(failover)

"""A client of PostgreSQL that knows nothing of Hearsay. It is psql, which finds the primary by itself."""

import contextlib
import os
import select
import subprocess

from lib.harness import Failure


class Postgres:
    """Writes numbers to whichever of some servers accepts writes. Each server is given as ADDRESS:PORT."""

    def __init__(self, servers: list[str], password: str) -> None:
        self.servers, self.password = servers, password
        self.session: subprocess.Popen[bytes] | None = None
        self.query(",".join(servers), "CREATE TABLE IF NOT EXISTS numbers (number integer PRIMARY KEY)")

    def start(self, servers: str) -> "subprocess.Popen[bytes]":
        wanted = "read-write" if "," in servers else "any"
        url = f"postgresql://postgres@{servers}/postgres?target_session_attrs={wanted}&connect_timeout=2"
        return subprocess.Popen(
            ["psql", "--no-psqlrc", "--no-password", "--no-align", "--tuples-only", "--set=ON_ERROR_STOP=1", url],
            env={**os.environ, "PGPASSWORD": self.password, "LC_ALL": "C"},
            bufsize=0,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
        )

    def query(self, servers: str, statement: str) -> str:
        """Runs a statement in a session of its own: on one server, or on the primary among several."""
        session = self.start(servers)
        try:
            output = session.communicate(statement.encode(), timeout=60)[0].decode().strip()
        finally:
            session.kill()

        if session.returncode:
            raise Failure(f"{servers}: {statement}: {output}")
        return output

    def write(self, number: int) -> None:
        """Returns only if the server has acknowledged the commit."""
        session = self.session = self.session or self.start(",".join(self.servers))
        assert session.stdin and session.stdout

        response = b""
        with contextlib.suppress(OSError):
            session.stdin.write(f"INSERT INTO numbers VALUES ({number});\n".encode())
            if select.select([session.stdout], [], [], 10)[0]:
                response = session.stdout.readline()

        if response != b"INSERT 0 1\n":
            self.close()
            raise ConnectionError(response)

    def read(self, server: str | int) -> set[int]:
        """Returns the numbers that one server has. A number selects it by its position."""
        address = self.servers[server] if isinstance(server, int) else server
        return set(map(int, self.query(address, "SELECT number FROM numbers").split()))

    def close(self) -> None:
        if self.session:
            self.session.kill()
            self.session.communicate()
        self.session = None

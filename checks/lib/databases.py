"""Databases of the PostgreSQL server that `checks/lib/postgres` runs, and what a thief of a database would get."""

import os
from pathlib import Path

from lib.harness import run


def create(name: str) -> str:
    """Creates a database, and returns its URL."""
    server = os.environ["HEARSAY_TEST_DATABASE"]
    run("psql", server.replace("/?", "/postgres?", 1), "-c", f"CREATE DATABASE {name}")
    return server.replace("/?", f"/{name}?", 1)


def stolen(data: Path, url: str | None) -> bytes:
    """Returns a dump, or the live files of SQLite."""
    if url:
        return run("pg_dump", url).encode()
    return b"".join(file.read_bytes() for file in data.glob("hearsay.db*") if file.suffix.startswith(".db"))

#!/usr/bin/env -S python3 -B
"""The secrets that release 0.1.2 stored as clear text are encrypted in PostgreSQL too, and stay usable."""
# programs: hearsay
# needs: deb:initdb=postgresql isolated
# minutes: 1

import json
import re
import time
from pathlib import Path

from lib.databases import stolen
from lib.harness import Scene, equal, free_ports, is_listening, main, run, until
from provider.engines import Postgres

REPOSITORY = Path(__file__).resolve().parents[2]
SAMPLE = REPOSITORY / "checks/released/a4a1164/server/database.sql"
# The sample was written just before this Unix millisecond.
SAMPLE_END = 1798452000000
# The content of job 1's file, and the script, variable and input of job 2.
SECRETS = [b"port = 1", b"exit 7", b"COLOUR", b"aW5wdXQK"]


def load_sample(scene: Scene, url: str) -> None:
    """Builds schema 4 with the migrations that the release ran, and fills it with the rows of its SQLite dump."""
    schema = "".join(file.read_text() for file in sorted(REPOSITORY.glob("control/server/src/store/000[1-4]*.sql")))
    schema += "CREATE TABLE meta (name TEXT PRIMARY KEY, value TEXT NOT NULL);"
    rows = "".join(re.findall(r"(?ms)^INSERT .*?\);\n", SAMPLE.read_text()))

    # The server deletes old jobs, so all times move to the present.
    shift = int(time.time() * 1000) - SAMPLE_END
    rows = re.sub(r"\b1798\d{9}\b", lambda found: str(int(found[0]) + shift), rows)

    # The dump has its tables in alphabetical order, so foreign keys must not be checked.
    script = scene.folder / "sample.sql"
    script.write_text(f"{schema}\nSET session_replication_role = replica;\n{rows}")
    run("psql", url, "--quiet", "--set", "ON_ERROR_STOP=1", "--file", script)


def encrypted(scene: Scene) -> None:
    """No dump has a secret after the first start, and a retry gets them all."""
    url, data = Postgres(scene).url, scene.folder / "server"
    login = {"HEARSAY_LOGIN": str(scene.folder / "login.toml")}

    def hearsay(*words: object) -> str:
        return run(scene.program, *words, env=login)

    def clear_text() -> list[bytes]:
        dump = stolen(data, url)
        return [secret for secret in SECRETS if secret in dump]

    load_sample(scene, url)
    equal(clear_text(), SECRETS, "the clear text in the sample")

    http, listen = free_ports(2)
    flags = ["--data", data, "--database", url, "--http", f"127.0.0.1:{http}", "--listen", f"127.0.0.1:{listen}"]
    server = scene.background("server", scene.program, "server", "--new-identity", *flags)
    server.wait_for(lambda: is_listening(http), "the server")
    log_in = f'echo sample-password-1 | "$0" login http://127.0.0.1:{http} --name sample'
    run("sh", "-c", log_in, scene.program, env=login)
    equal(clear_text(), [], "the clear text after the migration")

    # The sample lacks the key of its host, so a new one takes that name.
    hearsay("host", "rm", "h1")
    token = json.loads(hearsay("--json", "host", "add", "h1"))["token"]
    flags = ["--name", "h1", "--data", scene.folder / "h1", "--api", scene.folder / "h1.sock", "--server", token]
    scene.background("h1", scene.program, "agent", "--bind", f"127.0.0.1:{free_ports(1)[0]}", *flags)
    until(lambda: " connected " in hearsay("host", "ls"), True, "the session of h1")

    # The script fails or not by the number of its order, after it has printed the input and the variable.
    retry = scene.background("retry", scene.program, "job", "retry", 2, "--follow", env=login)
    retry.logged(r"(h1  input blue)")
    equal(clear_text(), [], "the clear text after the retry")


if __name__ == "__main__":
    main(encrypted)

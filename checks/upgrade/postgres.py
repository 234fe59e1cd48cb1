#!/usr/bin/env -S python3 -B
"""A PostgreSQL service of the previous release keeps running through an upgrade, and moves to today's stack."""
# programs: hearsay releases
# needs: isolated apt:pg_ctlcluster=postgresql
# minutes: 1

from lib.harness import Scene, equal, expect, run
from services.clients import Writer
from services.psql import Postgres
from services.service import Service
from upgrade.programs import Programs, main

PORT = 15432


def defaults(scene: Scene, programs: Programs) -> None:
    """The status names the former defaults as unsafe. Today's stack ends them, and loses no write."""
    # If root runs this check, the members run as the user postgres.
    scene.folder.chmod(0o711)
    db = Service(scene, "db", PORT, programs.previous)
    db.run("add", "--stack", "postgres", "--on", "h1,h2,h3", f"--set=port={PORT}")
    client = Postgres([f"127.0.0.1:{PORT + offset}" for offset in range(3)], "")

    with Writer(client) as writer:
        db.settle()
        before = [db.process(host) for host in db.members("role")]
        db.upgrade(programs.today)
        equal([db.process(host) for host in db.members("role")], before, "the members' processes after the upgrade")
        unsafe = " ".join(db.status()["unsafe"])
        expect("without a password" in unsafe and "acknowledged commits" in unsafe, f"what is unsafe: {unsafe}")

        db.run("set", "--stack", "postgres")
        client.password = db.demo.api("GET", "services/demo/db/password")["value"]
        equal(db.status()["unsafe"], [], "what is unsafe")
        equal(client.query(client.servers[0], "SHOW synchronous_standby_names"), 'ANY 1 ("h2", "h3")', "the standbys")
        for offset in range(3):
            refusal = run("psql", "--no-password", f"postgresql://postgres@127.0.0.1:{PORT + offset}", code=2)
            expect("no password supplied" in refusal, refusal)

        db.run("promote", "h2", says="no write was lost")
        db.settle()
        writer.take_pause()
        writer.verify([0, 1, 2])


if __name__ == "__main__":
    main("hearsay", defaults)

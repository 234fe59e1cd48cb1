"""Upgrades a server that has secrets in clear text. HEARSAY_RELEASED names the released program."""

import base64
import os
import signal
import time
from pathlib import Path

from lib import databases
from lib.demo import Demo
from lib.harness import Scene, equal, expect, main, run

SECRETS = [b"script-secret", b"env-secret", base64.b64encode(b"stdin-secret"), b"file-secret"]


def upgrade(scene: Scene, url: str | None) -> None:
    released, folder = Path(os.environ["HEARSAY_RELEASED"]), scene.folder
    demo = scene.enter_context(Demo(released, folder, 1, *(["--database", url] if url else [])))
    data, job = folder / "demo/server", folder / "job.toml"
    script = f"test -e {folder}/may-run && echo script-secret $A $(cat) >{folder}/seen"
    job.write_text(
        '[[stage]]\non = "h1"\n'
        f'exec = {{ script = "{script}", env = {{ A = "env-secret" }}, stdin = "stdin-secret" }}\n'
        f'[[stage]]\non = "h1"\nfile = {{ to = "{folder}/db.conf", content = "file-secret" }}\n'
    )
    run(released, "job", "submit", job, env=demo.variables, code=1)
    expect(all(secret in databases.stolen(data, url) for secret in SECRETS), "the release has no clear text")
    # Today's program backs the running release up, as before an upgrade.
    run(scene.program, "server", "backup", folder / "backup", "--data", data, *(["--database", url] if url else []))
    run(scene.program, "server", "restore", folder / "backup", "--data", folder / "restored")
    restored = b"".join(file.read_bytes() for file in (folder / "restored").glob("hearsay.db*"))
    expect(not any(secret in restored for secret in SECRETS), "a restore keeps clear text")

    os.kill(demo.pid("server"), signal.SIGKILL)
    time.sleep(1)
    demo.program = scene.program
    demo.up()
    equal([secret for secret in SECRETS if secret in databases.stolen(data, url)], [], "clear text")
    warns = f"{data}/hearsay.db.4 is the database from before" in (folder / "demo/server.log").read_text()
    equal((warns, (data / "hearsay.db.4").exists()), (not url, not url), "the copy and its warning")
    (folder / "may-run").touch()
    run(released, "job", "retry", 1, "--follow", env=demo.variables)
    equal((folder / "seen").read_text(), "script-secret env-secret stdin-secret\n", "what the retry got")
    equal((folder / "db.conf").read_text(), "file-secret", "the file")
    equal([secret for secret in SECRETS if secret in databases.stolen(data, url)], [], "clear text after the retry")
    masked = ["exec", "--on", "h1", "--secret-env", "A=b", "--", "true"]
    refusal = run(scene.program, *masked, env=demo.variables, code=1)
    expect("too old for `secret_env` on h1" in refusal, refusal)


def sqlite(scene: Scene) -> None:
    upgrade(scene, None)


def postgresql(scene: Scene) -> None:
    upgrade(scene, databases.create("released"))


main(sqlite, postgresql)

#!/usr/bin/env -S python3 -B
"""The guide's commands for accounts, clusters, secrets and a help desk work on a demo."""
# programs: hearsay
# needs: isolated
# minutes: 1

import re
from pathlib import Path

from lib.demo import Demo
from lib.harness import Scene, equal, expect, main, run

GUIDE = (Path(__file__).resolve().parents[2] / "docs/control/guide.md").read_text()

# Each command but `exec` gets this on its standard input, as the password or the secret that it may ask for.
ANSWER = "tiger-lily-1234"


def commands_under(title: str) -> list[str]:
    """Returns the blocks of commands in a section of the guide."""
    section = GUIDE.split(f"\n## {title}\n")[1].split("\n## ")[0]
    return re.findall(r"```sh\n(.*?)```", section, re.DOTALL)


def team(scene: Scene) -> None:
    """The sections work in their order, and the help desk can run only what it was allowed."""
    demo = scene.enter_context(Demo(scene.program, scene.folder, 3))
    for host in ("h1", "h2", "h3"):
        demo.run("host", "move", host, "--cluster", "web")
    demo.run("host", "label", "h2,h3", "--add", "role=front")

    def shell(commands: str, login: Path = demo.login, code: int = 0) -> str:
        # A demo's hosts are this machine, whose services must not be restarted.
        commands = commands.replace('"systemctl"', '"echo"')
        call = f'"{scene.program}" "$@"'
        script = f'hearsay() {{ if [ "$1" = exec ]; then {call}; else echo {ANSWER} | {call}; fi; }}\n{commands}'
        return run("env", "-C", scene.folder, "bash", "-ec", script, env={"HEARSAY_LOGIN": str(login)}, code=code)

    expect("nightly build" in shell(commands_under("Add accounts")[0]), "whoami does not name the token")
    shell(commands_under("Move a host to another cluster")[0])
    equal(demo.api("GET", "hosts/h3")["cluster"], "db", "the cluster of h3")
    expect("the token is ***" in shell(commands_under("Store a secret")[0]), "the secret is not masked")

    save, start, change = commands_under("Let a help desk run a saved job")
    shell(save)
    helpdesk = scene.folder / "helpdesk.toml"
    shell(f"hearsay login http://127.0.0.1:{demo.port()} --name helpdesk", helpdesk)
    equal(shell(start, helpdesk).count("restart nginx"), 2, "the number of restarts")
    shell("! " + start.replace("nginx", "sshd"), helpdesk)

    shell(change)
    equal(demo.api("GET", "schedules/restart")["catch_up"], "2h", "the delay for a missed run")
    shell(start, helpdesk, code=1)


main(team)

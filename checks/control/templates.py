#!/usr/bin/env -S python3 -B
"""`hearsay apply` renders templates to the text that Ansible's module `template` gives, or it fails."""
# programs: hearsay
# needs: pip:ansible-core isolated
# minutes: 4

import json
import shutil
import sys
import tomllib
from collections.abc import Sequence
from pathlib import Path

from lib.demo import Demo
from lib.harness import Scene, equal, expect, main, run

# The unit tests compare the renderer with the results that are recorded here.
CASES = Path(__file__).resolve().parents[2] / "control/server/src/jinja/cases"

INVENTORY = "[web]\nh1\nh2\n[role_cache]\nh3\n[cluster_demo]\nh[1:3]\n"


def prepare(scene: Scene, templates: Sequence[str]) -> Demo:
    """Writes the folder `site` with an inventory and the templates, and imports it into a new demo."""
    site = scene.folder / "site"
    shutil.copytree(CASES / "templates", site / "templates")
    (site / "group_vars").mkdir()
    shutil.copy(CASES / "variables.json", site / "group_vars/all.json")
    (site / "hosts").write_text(INVENTORY)
    for number, template in enumerate(templates):
        (site / f"templates/{number}.j2").write_text(template)

    demo = scene.enter_context(Demo(scene.program, scene.folder, 3))
    demo.run("host", "import", site / "hosts")
    return demo


def results(folder: Path, count: int) -> list[str | None]:
    files = [folder / str(number) for number in range(count)]
    return [file.read_bytes().decode() if file.exists() else None for file in files]


def by_ansible(scene: Scene, count: int, gathers_facts: bool) -> list[str | None]:
    """Returns what each template gives on h1, or None where Ansible fails."""
    site, output = scene.folder / "site", scene.folder / "by-ansible"
    output.mkdir()
    task = {
        "template": {"src": "{{ number }}.j2", "dest": f"{output}/{{{{ number }}}}"},
        "loop": list(range(count)),
        "loop_control": {"loop_var": "number"},
        "ignore_errors": True,
    }
    play = {"hosts": "h1", "connection": "local", "gather_facts": False, "tasks": [task]}
    if gathers_facts:
        play["tasks"] = [{"setup": {"gather_subset": ["!all", "hardware", "network"]}}, task]
    (site / "play.yml").write_text(json.dumps([play]))

    settings = {"ANSIBLE_HOME": str(scene.folder / "ansible"), "ANSIBLE_PIPELINING": "1", "LC_ALL": "C.UTF-8"}
    settings |= {"ANSIBLE_PYTHON_INTERPRETER": sys.executable, "ANSIBLE_REMOTE_TMP": str(scene.folder / "remote")}
    run("ansible-playbook", "-i", site / "hosts", site / "play.yml", env=settings, seconds=900)
    return results(output, count)


def declare(scene: Scene, numbers: Sequence[int]) -> Path:
    """Makes `site` a configuration that renders these templates on h1, and returns it."""
    files = [f'file."{scene.folder}/by-hearsay/{n}" = {{ template = "templates/{n}.j2" }}\n' for n in numbers]
    (scene.folder / "site/site.toml").write_text('on = "h1"\n' + "".join(files))
    return scene.folder / "site"


def cases(scene: Scene) -> None:
    """Both give the recorded text of each case, and a case that Hearsay cannot render changes nothing."""
    recorded = tomllib.loads((CASES / "cases.toml").read_text())["case"]
    demo = prepare(scene, [case["template"] for case in recorded])
    judged = by_ansible(scene, len(recorded), gathers_facts=False)

    for number, case in enumerate(recorded):
        if "error" in case:
            refusal = run(scene.program, "apply", declare(scene, [number]), code=1, env=demo.variables)
            expect(f"templates/{number}.j2" in refusal and case["error"] in refusal, refusal)

    demo.run("apply", declare(scene, [n for n, case in enumerate(recorded) if "error" not in case]), "--soak", "0s")
    for case, theirs, ours in zip(recorded, judged, results(scene.folder / "by-hearsay", len(recorded)), strict=True):
        equal(theirs, case.get("text"), f"Ansible's result of {case['template']}")
        equal(ours, None if "error" in case else theirs, case["template"])


def facts(scene: Scene) -> None:
    """Each fact that the agent reports has Ansible's value, under both of its names."""
    demo = prepare(scene, [])
    reported = demo.api("GET", "hosts/h1")["facts"]["platform"]
    expect({"hostname", "kernel", "memtotal_mb", "os_family", "processor_vcpus"} <= set(reported), str(reported))

    names = [name for name in reported if name != "default_ipv4"]
    names += [f"default_ipv4.{name}" for name in reported["default_ipv4"]]
    # Ansible lists the addresses in the arbitrary order of a folder.
    names[names.index("all_ipv4_addresses")] += " | sort"
    lines = [f"{name}: {{{{ [ansible_facts.{name}, ansible_{name}] }}}}\n" for name in names]
    (scene.folder / "site/templates/0.j2").write_text("".join(lines))

    demo.run("apply", declare(scene, [0]), "--soak", "0s")
    [ours], [theirs] = results(scene.folder / "by-hearsay", 1), by_ansible(scene, 1, gathers_facts=True)
    for our_line, their_line in zip(str(ours).splitlines(), str(theirs).splitlines(), strict=True):
        equal(our_line, their_line, "a fact")


main(cases, facts)

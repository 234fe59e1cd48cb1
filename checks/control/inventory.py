#!/usr/bin/env -S python3 -B
"""`host import` finds the hosts and groups that `ansible-inventory --list` does."""
# programs: hearsay
# needs: pip:ansible-core,kolla-ansible isolated
# minutes: 2

import json
import random
import sys
from pathlib import Path

from lib.demo import Demo
from lib.harness import Scene, equal, expect, main, run

Groups = dict[str, set[str]]

INI = r"""# Hosts before a section are ungrouped.
h1
mail.example.org:2222
; [old]
[prod:children]
eu   # defined further down
db
[web]  # the front
h[1:2]
;h3
#h3
  www[01:11:5].example.org ansible_user=deploy motd="two words # no comment" # it's a comment
www[9:11]-[y:B]:22
w[:2]#x
[db]
db-[a:e:2] ansible_host=10.0.0.9 ansible_port=22 note='a "b"' path=c:\\x\ y
"quoted"
10.1.[0:1].[9:10]
[2001:db8::1]:22
2001:db8::2
[1:2].racks
[eu:children]
web
edge-cache
[edge-cache:hosts]
h3
[eu:vars]
; a comment
ntp = ntp.example.org
[empty]
[all]
only-all
[all:vars]
a=b
[web]
again
[Web]
other-case
"""

YAML = """---
all:
  vars: {list: [1, 2], 7: seven}
  hosts:
    h1:
    mail.example.org:2222:
  children:
    prod:
      children:
        eu:
        db: &db
          hosts:
            db-[a:e:2]: {ansible_host: 10.0.0.9}
            "[2001:db8::1]:22": ~
    empty:
eu:
  children: web  # a single name
  hosts: h3
web:
  hosts: &web
    h[1:2]:
    # h3:
    'www[01:11:5].example.org':
      motd: |
        hosts:
          no-host:
copy: *db
more:
  hosts:
    <<: [*web, {merged: }]
    extra: {}
  host:
    mistyped:
twice: {hosts: {first: }}
twice: {hosts: {second: }}
"""

INVALID = [
    "h1\n[a:children]\nb\n[b:children]\na\n",
    "h1\n[a:children]\na\n",
    "h1\n[a:children]\nnone\n",
    "h1\n[a:vars]\nb=1\n",
    "[a]\nh1 ; comment\n",
    "[a]\nh1 b='c\n",
    "[a b]\nh1\n",
    "[a:child]\nh1\n",
    "[a]\nh[1-3]\n",
    "[a]\nh[01:100]\n",
    "a:\n  hosts:\n    - h1\n",
]


def ansible(scene: Scene, *words: object, code: int = 0) -> str:
    variables = {"ANSIBLE_HOME": str(scene.folder / "ansible"), "ANSIBLE_INVENTORY_UNPARSED_FAILED": "1"}
    return run("ansible-inventory", "--list", *words, code=code, env=variables | {"LC_ALL": "C.UTF-8"})


def judged(scene: Scene, *files: Path) -> Groups:
    """Returns the groups of each host, as Ansible sees them."""
    listed = json.loads(ansible(scene, *(f"--inventory={file}" for file in files)))
    groups: Groups = {}

    def visit(name: str, above: set[str]) -> None:
        own = above | ({name} - {"all", "ungrouped"})
        for host in listed.get(name, {}).get("hosts", []):
            groups.setdefault(host, set()).update(own)
        for child in listed.get(name, {}).get("children", []):
            visit(child, own)

    visit("all", set())
    return groups


def imported(demo: Demo, *arguments: object) -> Groups:
    """Returns the labels that the server has afterwards, and the groups of the hosts that are not enrolled."""
    report = json.loads(demo.run("host", "import", *arguments, "--prune", "--json"))
    named = {change["host"] for change in report["hosts"] if change["alias"]}
    labels = {host["name"]: set(host["labels"]) for host in demo.api("GET", "hosts")}
    enrolled = {name: own for name, own in labels.items() if own or name in named}
    return enrolled | {name: set(groups) for name, groups in report["not_enrolled"].items()}


def write(scene: Scene, name: str, text: str) -> Path:
    (scene.folder / name).parent.mkdir(parents=True, exist_ok=True)
    (scene.folder / name).write_bytes(text.encode())
    return scene.folder / name


def formats(scene: Scene) -> None:
    """INI and YAML with LF and CRLF, both together, and Ansible's own conversion."""
    demo = scene.enter_context(Demo(scene.program, scene.folder, 3))
    for name, text in [("hosts.ini", INI), ("hosts.yml", YAML), ("ini", INI), ("yaml", YAML)]:
        for end in ["\n", "\r\n"]:
            file = write(scene, name, text.replace("\n", end))
            equal(imported(demo, file), judged(scene, file), f"{name} with {end!r}")
    both = [scene.folder / "hosts.ini", scene.folder / "hosts.yml"]
    equal(imported(demo, *both), judged(scene, *both), "two files")
    converted = write(scene, "converted", ansible(scene, "--yaml", "-i", both[0]))
    equal(imported(demo, converted), judged(scene, both[0]), "the output of --yaml")


def drawn(scene: Scene) -> None:
    """Seeded inventories with nested groups, each imported over the one before."""
    demo = scene.enter_context(Demo(scene.program, scene.folder, 3))
    for seed in range(20):
        draw, sections = random.Random(seed), ["[g0]\nh1"]
        for group in range(8):
            first, last, step = draw.randint(0, 9), draw.randint(10, 30), draw.randint(1, 9)
            ranges = [f"n[{first}:{last}:{step}]", f"n[{first:02}:{last}]"]
            hosts = draw.sample(["h1", "h2:22", "h[2:3] a=b", ";h3", "r[a:c][1:2]", *ranges], draw.randint(0, 3))
            children = [f"g{child}" for child in range(group + 1, 8) if draw.random() < 0.2]
            sections += ["\n".join([f"[g{group}]", *hosts]), "\n".join([f"[g{group}:children]", *children])]
        draw.shuffle(sections)
        file = write(scene, "hosts.ini", "\n".join(sections))
        equal(imported(demo, file), judged(scene, file), f"seed {seed}")


def folders(scene: Scene) -> None:
    """A folder has the files that Ansible reads, in its order."""
    demo = scene.enter_context(Demo(scene.program, scene.folder, 3))

    # Each file names the group of the one before as a child, which fails in any other order.
    chain = ["10", "9", "B", "a/z.ini", "a-b", "a.b/c/d", "notes.TXT", "vars", "é"]
    for number, name in enumerate(chain):
        child = f"g{number - 1}" if number else ""
        write(scene, f"site/{name}", f"[g{number}]\nn{number}\n[g{number}:children]\n{child}\n")
    write(scene, "site/hosts.yml", YAML)
    write(scene, "site/empty", "")
    (scene.folder / "site/link").symlink_to(write(scene, "elsewhere/hosts", "[linked]\nh2\n").parent)

    suffixes = ["~", ".bak", ".cfg", ".md", ".orig", ".pyc", ".pyo", ".retry", ".rpm", ".rst", ".swp", ".txt"]
    for name in [".hidden", ".git/config", "old.bak/hosts", "vars_plugins/a", *(f"hosts{end}" for end in suffixes)]:
        write(scene, f"site/{name}", "[ignored]\nh1\n")
    for name in ["group_vars/web.yml", "host_vars/h1", "a/group_vars/all"]:
        write(scene, f"site/{name}", "ignored:\n  hosts:\n    h1:\n")

    sources = [scene.folder / "site", write(scene, "more", "[more:children]\ng8\n")]
    expected = judged(scene, *sources)
    equal(expected["n0"], {"more", *(f"g{number}" for number in range(len(chain)))}, "the groups in Ansible")
    equal(imported(demo, *sources), expected, "the groups")


def kolla(scene: Scene) -> None:
    """Kolla-Ansible's stock inventory needs --groups, and each chosen group has the hosts that it has in Ansible."""
    demo = scene.enter_context(Demo(scene.program, scene.folder, 3))
    stock = Path(sys.prefix, "share/kolla-ansible/ansible/inventory/multinode").read_text()
    file = write(scene, "multinode", stock.replace("control01", "h1").replace("compute01", "h2"))
    everything = judged(scene, file)

    refusal = run(scene.program, "host", "import", file, code=1, env=demo.variables)
    expect(f"h1 would have {len(everything['h1'])} labels" in refusal and "--groups" in refusal, refusal)

    nova = {group for groups in everything.values() for group in groups if group.startswith("nova-")}
    nova.remove("nova-novncproxy")
    for choice, chosen in [
        ("control,network,compute,nova-*,!nova-novncproxy", {"control", "network", "compute"} | nova),
        ("mariadb,baremetal", {"mariadb", "baremetal"}),
    ]:
        expected = {host: groups & chosen for host, groups in everything.items()}
        equal(imported(demo, file, "--groups", choice), expected, choice)


def refusals(scene: Scene) -> None:
    """What Ansible refuses is refused."""
    demo = scene.enter_context(Demo(scene.program, scene.folder, 1))
    for text in INVALID:
        file = write(scene, "hosts", text)
        ansible(scene, "-i", file, code=1)
        run(scene.program, "host", "import", file, code=2, env=demo.variables)


main(formats, drawn, folders, kolla, refusals)

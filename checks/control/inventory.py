#!/usr/bin/env -S python3 -B
"""`host import` finds the hosts, groups and variables that `ansible-inventory --list` does."""
# programs: hearsay
# needs: pip:ansible-core,kolla-ansible isolated
# minutes: 3

import json
import random
import sys
from pathlib import Path
from typing import Any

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

# Values whose type depends on the format. Each is tried without quotes in YAML, and in both places of an INI file.
SCALARS = r"""
yes No ON off y True true None null ~ 0 -0 +7 007 0644 089 0o17 0x1F 0b101 1_000 1__0 _1 1:30 1:60 80:80 -1:05:00
1.0 1.10 1. .5 -.5 1e3 1.0e3 1.5e+3 1_0.2_5 1:30.5 01.5 1.2.3 10.0.0.1 1,2 1+2 2024-01-01 a#b a=b /a/b 10M é
[1,'a',[True]] (1) (1,) () [] [a,b] "5" '5' "'5'" "a\\b" "a\nb" 'a\d' 5#c
""".split()

STRUCTURES = """
base: &base {z: 1, a: [1, {b: ~}]}
merged: {m: 0, <<: *base, z: 2}
ports: {443: https, "80": http, no: 1}
literal: |
  two
   lines
folded: >-
  one
  line
tagged: !!str 5
raw: !unsafe "{{ not_rendered }}"
empty:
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


def variables_in(listed: str) -> dict[str, Any]:
    """Returns the variables of the demo's hosts in a listing. Texts that are no templates lose their mark."""
    parsed = json.loads(listed, object_hook=lambda entries: entries.get("__ansible_unsafe", entries))
    return {host: parsed["_meta"]["hostvars"].get(host, {}) for host in ["h1", "h2", "h3"]}


def compare_variables(scene: Scene, demo: Demo, what: str, *sources: Path) -> None:
    demo.run("host", "import", *sources, "--prune")
    ours = variables_in(demo.run("host", "ls", "--ansible"))
    theirs = variables_in(ansible(scene, *(f"--inventory={source}" for source in sources)))
    for host in ours:
        for name in sorted(ours[host] | theirs[host]):
            # In Python, 1, 1.0 and True are equal, but their JSON is not.
            pair = [json.dumps(side[host].get(name, "is missing"), sort_keys=True) for side in [ours, theirs]]
            equal(pair[0], pair[1], f"{what}: {name} of {host}")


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


def values(scene: Scene) -> None:
    """Values get the types that Ansible gives them."""
    demo = scene.enter_context(Demo(scene.program, scene.folder, 3))
    assignments = [f"v{number}={text}" for number, text in enumerate(SCALARS)]
    lines = ["h1:2222", *(f"h1 {assignment}" for assignment in assignments), "h3", "[g]", "h2", "[g:vars]"]
    file = write(scene, "site/hosts", "\n".join([*lines, *assignments, "mapping = {'z': 1, 'a': [None]} # comment"]))
    write(scene, "site/host_vars/h3.yml", "".join(f"v{n}: {text}\n" for n, text in enumerate(SCALARS)))
    write(scene, "site/group_vars/ungrouped.json", '{"json": [1e3, "\\ud83d\\ude00"]}')
    compare_variables(scene, demo, "scalars", file)

    # Ansible cannot sort keys of several types for its listing.
    write(scene, "site/host_vars/h3.yml", STRUCTURES.replace('"80": http, no: 1', "80: http"))
    compare_variables(scene, demo, "structures", file)


def precedence(scene: Scene) -> None:
    """Seeded inventories in two sources, which set the same few variables in every possible place."""
    demo = scene.enter_context(Demo(scene.program, scene.folder, 3))
    groups, hosts = ["all", "ungrouped", "a", "B", "c", "d", "e"], ["h1", "h2", "h3"]
    names = ["{}", "{}.yml", "{}.yaml", "{}.json", "{}.txt", "{}/x.yml", "{}/a/b", "{}/.x", "{}/y~", "{}/z.d/x"]

    for seed in range(20):
        draw = random.Random(seed)

        def drawn_variables(place: str, draw: random.Random = draw) -> dict[str, str]:
            return {f"v{number}": place for number in range(30) if draw.random() < 0.15}

        def assignments(place: str) -> list[str]:
            return [f"{name}={value}" for name, value in drawn_variables(place).items()]

        lines, tree = list(hosts), {}
        for index, group in enumerate(groups[2:], 3):
            children = [child for child in groups[index:] if draw.random() < 0.3]
            members = [" ".join([host, *assignments(f"{host}-in-{group}")]) for host in hosts if draw.random() < 0.3]
            lines += [f"[{group}]", *members, f"[{group}:children]", *children]
            members_in_yaml = {host: drawn_variables(f"yaml-{host}-{group}") for host in hosts if draw.random() < 0.1}
            tree[group] = {"vars": drawn_variables(f"yaml-{group}"), "hosts": members_in_yaml}
        for group in groups:
            lines += [f"[{group}:vars]", f"ansible_group_priority={draw.choice([1, 1, 0, 5])}", *assignments(group)]

        for source in ["one", "two"]:
            for folder, owner in [*(("group_vars", group) for group in groups), *(("host_vars", h) for h in hosts)]:
                # A name cannot be both a file and a folder.
                for name in draw.sample(draw.choice([names[:5], names[1:]]), draw.randint(0, 3)):
                    path = f"{source}/{folder}/{name.format(owner)}"
                    write(scene, f"{seed}/{path}", json.dumps(drawn_variables(path)))

        first = write(scene, f"{seed}/one/hosts", "\n".join(lines))
        second = write(scene, f"{seed}/two/hosts.yml", json.dumps(dict(reversed(tree.items())))).parent
        compare_variables(scene, demo, f"seed {seed}", first, second)


def dynamic(scene: Scene) -> None:
    """Ansible takes `host ls --ansible` as an inventory, and importing that changes nothing."""
    demo = scene.enter_context(Demo(scene.program, scene.folder, 3))
    write(scene, "site/group_vars/web.yml", STRUCTURES + "url: 'http://{{ inventory_hostname }}'\n")
    demo.run("host", "import", write(scene, "site/hosts", "[web]\nh[1:2]\n"))
    demo.run("host", "label", "h2,h3", "rack=7")

    script = write(scene, "hearsay.sh", f"#!/bin/sh\nHEARSAY_LOGIN={demo.login} exec {scene.program} host ls --ansible")
    script.chmod(0o755)
    wanted = {"h1": {"web"}, "h2": {"web", "rack_7"}, "h3": {"rack_7"}}
    equal(judged(scene, script), {host: own | {"cluster_demo"} for host, own in wanted.items()}, "the groups")

    listed = demo.run("host", "ls", "--ansible")
    equal(variables_in(ansible(scene, "-i", script)), variables_in(listed), "the variables")
    summary = demo.run("host", "import", write(scene, "listed", listed), "--prune")
    equal(summary, "hosts: 0 changed, 3 unchanged, 0 not enrolled\n", "importing the listing")

    settings = {"ANSIBLE_HOME": str(scene.folder / "ansible"), "LC_ALL": "C.UTF-8"}
    printed = run("ansible", "-i", script, "h1", "-m", "debug", "-a", "msg={{url}}+{{raw}}", env=settings)
    expect("http://h1+{{ not_rendered }}" in printed, printed)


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


main(formats, drawn, folders, values, precedence, dynamic, kolla, refusals)

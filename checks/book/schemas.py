#!/usr/bin/env -S python3 -B
"""The JSON Schemas accept all shipped files and every form of a value, and refuse spoilt copies."""
# programs: tests
# needs: pip:jsonschema
# reads: docs/schemas docs/home/*.md package:hearsay-lab
# reads: experiments examples control/server/stacks lab/cli/template packaging/agent.toml
# reads: checks/home/rule_pairs.json checks/lab/smoke.toml
# reads: checks/released/*/lab/results/sim/plan.toml checks/released/*/host/jobs
# minutes: 1

import copy
import json
import re
import tomllib
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from jsonschema import Draft7Validator  # type: ignore[import-untyped]
from jsonschema.exceptions import best_match  # type: ignore[import-untyped]

from lib.harness import Scene, expect, main, run

REPOSITORY = Path(__file__).resolve().parents[2]

# The user chooses the keys of these tables.
FREE_TABLES = {"env", "secret_env", "secrets", "parameters", "settings", "tags", "initial_state", "sweep", "sites"}
# The user chooses the names of a configuration's things and variables.
FREE_TABLES |= {"vars", "package", "unit"}

PLAN = 'name = "p"\ncluster = { sizes = [8] }\n'
PROGRAM = 'program = ["python3", "node.py", "--depth={depth}", "{strategy}"]\n'
GOOD_PLANS = [
    'events = { quiet = "1s 500ms", limit = "1.5 min", idle = "0", every = "250000us" }',
    'protocol = { fanout = { heavy-tail = 2.5 }, strategy = "push-pull", aligned_rounds = true }',
    'network.latency = { regions.between = [["1ms", { constant = "2ms" }], ["3ms", { table = ["1ms", "2ms"] }]] }',
    'network.latency = { file = "times.txt", unit = "µs", round_trip = true }',
    'network.latency.uniform = { min = "1ms", max = "2ms" }',
    'setting = [{ name = "s", fault = [{ bandwidth.rate = "10 Mbps" }, { bandwidth.rate = "1.5kB/s" }] }]',
    'setting = [{ name = "s", fault = [{ leave = {}, nodes.share = 0.25 }, { loss.probability = 1, nodes = "all" }] }]',
    'sweep = { fanout = [1, "growing", { heavy-tail = 2.5 }], delay = ["0s", "20ms"] }',
    "sweep = { crashed = [0, 0.25], payload_bytes = [1, 100] }",
    PROGRAM + 'sweep = { depth = [1, 2], strategy = ["mine"] }',
    PROGRAM + 'sweep.topology = ["tree2", { random = 3, seed = 1 }, "edges.txt"]',
    PROGRAM + 'topology = { file = "edges.txt", delay = false }',
    'sweep.rate = [1, 2]\ngroup = [{ name = "a", share = "rest", up = "{rate}Mbit/s" }]',
    'sweep = { delay = [1, 2], n = [3] }\nnetwork.latency = "{delay}ms"\nevents.count = "{n}"',
    'sweep.t = ["1m"]\nscenario = [{ name = "s", fault = [{ churn = { session = "{t}", downtime = "1s" } }] }]',
]
BAD_PLANS = [
    "events.limit = 30",
    'events.limit = "30"',
    'protocol.strategy = "sqrt-tree"',
    "protocol.buddy_system = true",
    "protocol.probe_pings = 17",
    "network.loss = 10",
    'network.latency = { constant = "1ms", table = ["1ms", "2ms"] }',
    'setting = [{ name = "s", fault = [{ at = "1s" }] }]',
    'setting = [{ name = "s", fault = [{ bandwidth.rate = "10M" }] }]',
    'setting = [{ name = "s", fault = [{ loss.probability = 0.1, delay.mean = "1ms" }] }]',
    "sweep.fanuot = [1, 2]",
    'sweep.fanout = ["many"]',
    'sweep.n = [1, 2]\nseed = "{n}"',
    'group = [{ name = "a", share = 20 }]',
    PROGRAM + 'topology = "ring"',
]

GOOD_SETTINGS = [
    'join = "h1,h2"\nprotocol = "wan"\ntags = "a=b"\nopen = "true"\nname = 7',
    'state_max = "128KiB"\nstate_memory = 1000000\nserf_config = ["a", "b"]\ntags = ["a=b"]',
    'protocol = { preset = "wan", probe_interval = "10s" }\ntags = { rack = 7, ssd = true }\ninitial_state."a/b" = "c"',
]
BAD_SETTINGS = ['open = "yes"', 'state_max = "1K"', 'protocol = "moon"', "tags.a.b = 1", "parallel_handlers = 0"]

STAGE = '[[stage]]\non = ["@hosts", "!h2"]\n'
GOOD_JOBS = [
    'command = "restart"\nservice = "nginx"\non = ["h1", "h2"]',
    'command = "configure"\non = "all"\nfile = { from = "motd", to = "/etc/" }',
    STAGE + 'parallel = "25%"\ntimeout = "1h30m"\nexec = { script_file = "a.sh", args = ["x"] }',
    STAGE + 'file = { from = "site", to = "/srv/site/", delete = true, exclude = ["*.bak"] }',
    STAGE + 'get = { path = "/var/log/*.log", glob = true }',
    'parameters = { t = "1m", n = 2, m = {}, p = { default = "/a", choices = ["/a", "/b"] } }\n'
    + STAGE
    + 'timeout = "{{t}}"\nparallel = "{{ n }}"\nfile = { to = "{{p}}", mode = "{{m}}", content = "" }',
]
BAD_JOBS = [
    'name = "nothing to do"',
    'command = "restart"\nservice = "nginx"',
    'on = "all"\n' + STAGE + "reboot = {}",
    STAGE,
    STAGE + 'exec.command = "uname -r"',
    STAGE + 'exec = { shell = "a", script = "b" }',
    STAGE + 'timeout = "soon"\nreboot = {}',
    STAGE + 'file = { to = "/a", content = "", mode = 644 }',
    "parameters.x = { defualt = 1 }\n" + STAGE + "reboot = {}",
]

STACK = 'name = "s"\nversion = "1"\n[[role]]\nname = "r"\n'
BAD_STACKS = [STACK + 'scripts = ["join"]', STACK + 'stop_signal = "SIGKILL"', STACK + 'check_timeout = "5"']

BAD_DECLARATIONS = [
    "package.nginx = {}",
    'on = "all"\npackage.nginx = true',
    'on = "all"\nfile."/a" = { content = "", source = "a" }',
    'on = "all"\nfile."/a" = { content = "", mode = 644 }',
]

POINT = {"device": "d", "point": "p"}
GOOD_RULES = [
    {"when": [POINT | {"changes": True}, {"at": "sunset", "offset": -1000}], "then": [{"scene": "s"}, {"notify": "n"}]},
    {"when": {"any": [POINT | {"lost": True}, {"days": ["sat"]}], "for": 5000}, "then": POINT | {"from": POINT}},
    {"when": POINT | {"is": "a", "changes": False}, "if": [{"months": [1]}], "then": POINT | {"toggle": True}},
]
BAD_RULES = [
    {"when": POINT, "then": {"scene": "s"}},
    {"when": POINT | {"above": 1, "below": 2}, "then": {"scene": "s"}},
    {"when": POINT | {"is": True, "for": "5s"}, "then": {"scene": "s"}},
    {"when": POINT | {"is": True}, "then": POINT},
]


def shipped(*patterns: str) -> dict[str, Any]:
    """Returns the contents of the TOML files that match, by their paths."""
    found: dict[str, Any] = {}
    for pattern in patterns:
        files = sorted(REPOSITORY.glob(pattern))
        expect(files, f"no file matches {pattern}")
        found |= {str(file.relative_to(REPOSITORY)): tomllib.loads(file.read_text()) for file in files}
    return found


def parsed(texts: list[str], head: str = "") -> dict[str, Any]:
    return {text: tomllib.loads(head + text) for text in texts}


def places(value: Any, path: tuple[str | int, ...] = ()) -> Iterator[tuple[str | int, ...]]:
    """Yields the path of each key that the format defines."""
    if isinstance(value, dict):
        for key, inner in value.items():
            # A configuration names its files by their paths.
            if not key.startswith("/"):
                yield (*path, key)
            if key not in FREE_TABLES:
                yield from places(inner, (*path, key))
    elif isinstance(value, list):
        for index, inner in enumerate(value):
            yield from places(inner, (*path, index))


def spoilt_copies(document: Any) -> Iterator[tuple[str, Any]]:
    """Yields two copies for each key: one in which it is misspelt, and one in which it has a wrong type."""
    for *parents, key in places(document):
        for mistake in ("misspelt", "of a wrong type"):
            spoilt = table = copy.deepcopy(document)
            for parent in parents:
                table = table[parent]

            if mistake == "misspelt":
                table[f"{key}x"] = table.pop(key)
            else:
                table[key] = [[[]]]
            yield f"{[*parents, key]} {mistake}", spoilt


def judge(name: str, good: Mapping[str, Any], bad: Mapping[str, Any]) -> None:
    """The schema `name` must accept the `good` documents, and refuse the `bad` ones and all spoilt copies."""
    schema = json.loads((REPOSITORY / f"docs/schemas/{name}.json").read_text())
    Draft7Validator.check_schema(schema)
    validator = Draft7Validator(schema)

    mistakes = [f"{what} is accepted" for what, document in bad.items() if validator.is_valid(document)]
    copies = 0
    for what, document in good.items():
        if error := best_match(validator.iter_errors(document)):
            mistakes.append(f"{what} is refused: {error.json_path}: {error.message:.200}")
        for change, spoilt in spoilt_copies(document):
            copies += 1
            if validator.is_valid(spoilt):
                mistakes.append(f"{what} is accepted with {change}")

    expect(not mistakes, "\n".join(mistakes))
    print(f"{name}.json accepts {len(good)} files, and refuses {len(bad)} wrong ones and {copies} spoilt copies")


def plans(_: Scene) -> None:
    """plan.json judges plans"""
    files = shipped(
        "experiments/plans/**/*.toml",
        "experiments/gate.toml",
        "lab/cli/template/*.toml",
        "checks/lab/smoke.toml",
        "checks/released/*/lab/results/sim/plan.toml",
    )
    judge("plan", files | parsed(GOOD_PLANS, PLAN), parsed(BAD_PLANS, PLAN))


def laboratory(scene: Scene) -> None:
    """the laboratory agrees with plan.json, in files that name their schema"""
    (scene.folder / "times.txt").write_text("100\n200\n")
    (scene.folder / "edges.txt").write_text("".join(f"{node} {node + 1}\n" for node in range(7)))
    (scene.folder / "node.py").touch()

    plan = scene.folder / "plan.toml"
    for text in GOOD_PLANS + BAD_PLANS:
        plan.write_text(f"#:schema ./plan.json\n{PLAN}{text}\n")
        run(scene.program / "hearsay-lab", "check", plan, code=0 if text in GOOD_PLANS else 1)


def settings(_: Scene) -> None:
    """agent.json judges the settings of an agent"""
    commented = (REPOSITORY / "packaging/agent.toml").read_text()
    packaged = tomllib.loads(re.sub(r"^#(?=\w+ = )", "", commented, flags=re.MULTILINE))
    expect(packaged, "packaging/agent.toml shows no setting")
    judge("agent", {"packaging/agent.toml": packaged} | parsed(GOOD_SETTINGS), parsed(BAD_SETTINGS))


def jobs(_: Scene) -> None:
    """job.json judges job files"""
    files = shipped("examples/jobs/*.toml", "checks/released/*/host/jobs/*.toml")
    judge("job", files | parsed(GOOD_JOBS), parsed(BAD_JOBS))


def stacks(_: Scene) -> None:
    """stack.json judges stacks"""
    files = shipped("control/server/stacks/*/stack.toml", "examples/stacks/*/stack.toml")
    judge("stack", files | parsed([STACK]), parsed(BAD_STACKS))


def declarations(_: Scene) -> None:
    """declaration.json judges the files of configurations"""
    files = shipped("examples/configuration/**/*.toml")
    judge("declaration", files, parsed(BAD_DECLARATIONS))


def rules_of_the_book() -> Iterator[Any]:
    for page in sorted(REPOSITORY.glob("docs/home/*.md")):
        text = page.read_text()
        for start in re.finditer(r'\{\s*"', text):
            try:
                found, _ = json.JSONDecoder().raw_decode(text, start.start())
            except json.JSONDecodeError:
                continue
            # An answer of the API has the rule's status beside its keys.
            if {"when", "then"} <= found.keys() and "status" not in found:
                yield found


def rules(_: Scene) -> None:
    """rule.json judges rules"""
    samples = json.loads((REPOSITORY / "checks/home/rule_pairs.json").read_text())
    good = [*samples, *rules_of_the_book(), *GOOD_RULES]
    judge("rule", {json.dumps(rule): rule for rule in good}, {json.dumps(rule): rule for rule in BAD_RULES})


main(plans, laboratory, settings, jobs, stacks, declarations, rules)

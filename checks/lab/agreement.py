#!/usr/bin/env -S python3 -B
"""Timelines, links and bandwidth have the same effect in the simulator, at the nodes and in the network."""
# programs: lab
# needs: namespaces
# minutes: 3

from statistics import mean

from lab.results import experiment, receipts
from lib.harness import Scene, expect, main

BASE = '{ delay = { mean = "40ms" } }'
N001, N002 = ('nodes = { named = ["n001"] }', 'nodes = { named = ["n002"] }')
# Each case has its faults, and the nodes whose times count.
CASES = {
    "none": ([BASE], [2, 3, 4, 5]),
    "an end": ([BASE, '{ delay = { mean = "100ms", duration = "3s" } }'], [2, 3, 4, 5]),
    "repeated": (
        [BASE, f'{{ sleep = {{ duration = "800ms" }}, {N002}, repeat = {{ every = "2s", count = 3 }} }}'],
        [2],
    ),
    "one link": ([BASE, f'{{ loss = {{ probability = 1 }}, {N001}, peers = {{ named = ["n002"] }} }}'], [2]),
    "one way, in": ([BASE, f'{{ partition = {{ duration = "2s", direction = "in" }}, {N002} }}'], [2]),
    "one way, out": ([BASE, f'{{ partition = {{ duration = "2s", direction = "out" }}, {N002} }}'], [2]),
    "a share": ([BASE, '{ delay = { mean = "60ms", direction = "in" }, nodes = { share = 0.6 } }'], [2, 3, 4, 5]),
    "a restart": ([BASE, f'{{ crash = {{ restart = "2s" }}, {N002}, at = "1s" }}'], [2]),
    # The others forward too late to help the origin.
    "bandwidth": (
        [
            f'{{ bandwidth = {{ rate = "300kbit/s" }}, {N001} }}',
            '{ delay = { mean = "220ms" }, nodes = { named = ["n002", "n003", "n004", "n005"] } }',
        ],
        [2, 3, 4, 5],
    ),
}
# A node that gets an event later has missed its forwarding. When it catches up is left to chance.
CAP_MS = 200
PLAN = """name = "agreement"
cluster = { sizes = [5] }
protocol = { fanout = 4 }
events = { count = 24, every = "250ms", payload_bytes = 1000, quiet = "1s", idle = "0s", origin = "n001" }
"""


def agreement(scene: Scene) -> None:
    """The mean time until the nodes have an event agrees within 10 %."""
    plan = scene.folder / "plan.toml"
    settings = "".join(f'[[setting]]\nname = "{name}"\nfault = [{", ".join(it[0])}]\n' for name, it in CASES.items())
    plan.write_text(PLAN + 'network = { latency = "100us" }\n' + settings)
    results = [experiment(scene, plan, "sim")]
    plan.write_text(PLAN + settings)
    results += [experiment(scene, plan, "netns", "--place", place) for place in ("node", "network")]
    all_times, differing = [receipts(result) for result in results], []
    print(f"{'mean ms':14}{'simulated':>10}{'node':>10}{'network':>10}")
    for name, (_, nodes) in CASES.items():
        means = [
            mean(min(event.get(f"n00{node}", CAP_MS), CAP_MS) for event in times[name] for node in nodes)
            for times in all_times
        ]
        print(f"{name:14}" + "".join(f"{it:10.1f}" for it in means))
        differing += [name for it in means if abs(it / means[0] - 1) > 0.1]
    expect(not differing, f"these differ from the simulator by more than 10 %: {differing}")


main(agreement)

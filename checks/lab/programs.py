#!/usr/bin/env -S python3 -B
"""A Maelstrom program has the times that its network allows, and the tutorial's plan gets its report."""
# programs: lab
# needs: namespaces
# minutes: 3

import re
from pathlib import Path
from statistics import median, quantiles

from lab.results import experiment, receipts, records
from lib.harness import Scene, expect, main, run

PLANS = Path(__file__).resolve().parents[2] / "experiments/plans"
FLOOD = (PLANS / "flood.py").read_text()
RECEIPT = "values.add(value)"


def run_flood(scene: Scene, backend: str, keys: str, events: int = 20, script: str = FLOOD) -> Path:
    """Runs 8 nodes, of which the first starts all events."""
    (scene.folder / "flood.py").write_text(script)
    (plan := scene.folder / "plan.toml").write_text(
        f'name = "line"\nprogram = ["python3", "flood.py"]\ncluster = {{ sizes = [8] }}\n'
        f'events = {{ count = {events}, every = "100ms", idle = "0s", origin = "n001" }}\n{keys}'
    )
    return experiment(scene, plan, backend)


def line(scene: Scene) -> None:
    """On a line with 20 ms of delay, each hop takes 20 ms, within 15 %."""
    for backend, place in (("local", "node"), ("netns", "node"), ("netns", "network")):
        result = run_flood(scene, backend, f'topology = "line"\nplace = "{place}"\nsweep = {{ delay = ["20ms"] }}')
        [events] = receipts(result).values()
        per_hop = [median(event[f"n00{hops + 1}"] for event in events) / hops for hops in range(1, 8)]
        print(f"{backend}, {place}: ms per hop, to each node:", *(f"{it:.2f}" for it in per_hop))
        expect(all(20 <= it <= 23 for it in per_hop), "20 ms per hop")


def hub(scene: Scene) -> None:
    """The hub of a star needs the time that its bandwidth says for its seven copies, within 10 %."""
    (scene.folder / "star.txt").write_text("".join(f"0 {leaf}\n" for leaf in range(1, 8)))
    for place in ("node", "network"):
        setting = 'setting = [{ name = "a", fault = [{ bandwidth = { rate = "70kbit/s" } }] }]'
        result = run_flood(scene, "netns", f'topology = "star.txt"\nplace = "{place}"\n{setting}')
        sent = [it for it in records(result) if it["what"] == "traffic" and it["node"] == "n001"][-1]
        expected = 7 * (sent["bytes_sent"] / sent["datagrams_sent"] + 28) * 8 / 70
        measured = median(max(event.values()) for event in receipts(result)["a"])
        print(f"{place}: {measured:.1f} ms, computed {expected:.1f} ms")
        expect(abs(measured / expected - 1) < 0.1, "the time of seven copies")


def overhead(scene: Scene) -> None:
    """Compares the stamps with the program's own clock. It prints the times, and judges only their order."""
    note = f"{RECEIPT}; print('has', value, time.clock_gettime_ns(time.CLOCK_BOOTTIME), file=sys.stderr, flush=True)"
    announce = "; send('lab', type='received', message=value)"
    for name, more in (("reads", ""), ("announcements", announce)):
        result = run_flood(scene, "local", 'topology = "line"', 200, FLOOD.replace(RECEIPT, note + more))
        own = {
            (int(log.stem[1:]), int(value) // 8): int(at)
            for log in (result / "nodes").glob("n*.log")
            for value, at in re.findall(r"^has (\d+) (\d+)$", log.read_text(), re.MULTILINE)
        }
        stamps = [it for it in records(result) if it["what"] == "event_received"]
        late = [it["at_ns"] - own[int(it["node"][1:]), int(it["event"].split("#")[1])] for it in stamps]
        hops = [at - own[node - 1, event] for (node, event), at in own.items() if node > 1]
        for what, times in (("the stamp is late by", late), ("a hop takes", hops)):
            print(f"{name}: {what} {median(times) / 1e6:.2f} ms, 99 % {quantiles(times, n=100)[98] / 1e6:.2f} ms")
        expect(len(late) == 7 * 200 and min(late) > 0, "each receipt has a stamp, and none is early")


def tutorial(scene: Scene) -> None:
    """Under loss the flood that never repeats is incomplete, and the one that repeats is complete."""
    result = experiment(scene, PLANS / "flood.toml", "local")
    print(run(scene.program / "gossip-analysis", result))
    complete = {name: all(len(event) == 15 for event in events) for name, events in receipts(result).items()}
    expect(not complete.pop("flood, loss 30 %"), "the flood misses nodes")
    expect(all(it for name, it in complete.items() if not name.startswith("flood")), f"all others: {complete}")
    expect("python3 flood.py --repeat" in (result / "report.md").read_text(), "the report names the program")


main(line, hub, overhead, tutorial)

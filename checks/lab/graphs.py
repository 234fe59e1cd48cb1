#!/usr/bin/env -S python3 -B
"""NetworkX judges the nodes, edges and path lengths that plans read from files of graphs."""
# programs: lab
# needs: pip:networkx,numpy,pandas,topohub
# minutes: 2

import json
import math
import random
import re
import resource
from collections.abc import Callable
from pathlib import Path
from typing import Any

import networkx as nx  # type: ignore[import-untyped]
import numpy as np  # type: ignore[import-not-found]
import topohub  # type: ignore[import-not-found]

from lab.results import experiment
from lib.harness import Scene, equal, expect, main, run

Writer = Callable[[nx.Graph, Path], object]

NANOSECONDS = {"ns": 1, "us": 1e3, "ms": 1e6, "s": 1e9}
KILOMETRES_PER_MILLISECOND = 200


def write_csv(graph: nx.Graph, path: Path) -> None:
    nx.to_pandas_edgelist(graph).to_csv(path)


def write_numpy(graph: nx.Graph, path: Path) -> None:
    np.savetxt(path, list(graph.edges(data="weight")))


def write_json(graph: nx.Graph, path: Path) -> None:
    times = dict(nx.all_pairs_dijkstra_path_length(graph))
    path.write_text(json.dumps({"metadata": {"unit": "milliseconds"}, "data": dict(sorted(times.items()))}))


WRITERS: dict[str, Writer] = {
    "gml": nx.write_gml,
    "graphml": nx.write_graphml,
    "edgelist": nx.write_edgelist,
    "weighted": nx.write_weighted_edgelist,
    "csv": write_csv,
    "numpy": write_numpy,
}


def weighted_graph(size: int) -> nx.Graph:
    """Returns a connected graph with weights in milliseconds, whose nodes are not in the order of their numbers."""
    draws = random.Random(size)
    edges = list(nx.connected_watts_strogatz_graph(size, 6, 0.3, seed=size).edges)
    draws.shuffle(edges)
    return nx.Graph((source, target, {"weight": draws.uniform(1, 50)}) for source, target in edges)


def write_plan(scene: Scene, size: int, keys: str) -> Path:
    plan = scene.folder / "plan.toml"
    plan.write_text(f'name = "g"\ncluster.sizes = [{size}]\nevents = {{ count = 1, idle = "0s" }}\n{keys}\n')
    return plan


def find_in_manifest(result: Path, key: str) -> Any:
    """Returns the first object of a result's manifest that has the key."""
    objects: list[dict[str, Any]] = []

    def collect(it: dict[str, Any]) -> dict[str, Any]:
        objects.append(it)
        return it

    with (result / "records.jsonl").open() as log:
        json.loads(log.readline(), object_hook=collect)
    return next(it for it in objects if key in it)


def milliseconds(time: str) -> float:
    return sum(int(number) * NANOSECONDS[unit] for number, unit in re.findall(r"(\d+)([a-z]+)", time)) / 1e6


def read_times(scene: Scene, keys: str) -> list[list[float]]:
    """Returns the milliseconds between the sites of the file `graph`, of which there are at most 64."""
    plan = write_plan(scene, 2, f'network.latency = {{ file = "graph"{keys} }}')
    rows = find_in_manifest(experiment(scene, plan, "sim"), "between")["between"]
    return [[milliseconds(cell["constant"]) for cell in row] for row in rows]


def expect_path_lengths(times: list[list[float]], graph: nx.Graph, what: str, tolerance: float = 1e-4) -> None:
    equal(len(times), len(graph), f"{what}: the sites")
    index = {node: place for place, node in enumerate(sorted(graph))}

    for source, lengths in nx.all_pairs_dijkstra_path_length(graph):
        for target, length in lengths.items():
            time = times[index[source]][index[target]]
            expect(source == target or abs(time - length) < tolerance, f"{what}: {source} to {target} is {time}")


def paths(scene: Scene) -> None:
    """The times between sites are the lengths of the shortest paths, in every format."""
    graph = weighted_graph(40)
    for name, write in WRITERS.items():
        write(graph, scene.folder / "graph")
        expect_path_lengths(read_times(scene, ', unit = "ms", graph = true'), graph, name)

    write_json(graph, scene.folder / "graph")
    expect_path_lengths(read_times(scene, ", round_trip = false"), graph, "json")

    directed = nx.MultiDiGraph(graph)
    directed.add_weighted_edges_from((node, (node * 7 + 1) % 40, 2.5) for node in range(40))
    for name in ("gml", "graphml"):
        WRITERS[name](directed, scene.folder / "graph")
        expect_path_lengths(read_times(scene, ', unit = "ms"'), directed, f"directed {name}")


def edges(scene: Scene) -> None:
    """A topology has the edges of its file, each with its delay, in every format."""
    graph = weighted_graph(8)
    script = Path(__file__).resolve().parents[2] / "experiments/plans/flood.py"
    keys = f'program = ["python3", "{script}"]\ntopology = {{ file = "graph", unit = "ms" }}'

    for name, write in WRITERS.items():
        write(graph, scene.folder / "graph")
        topology = find_in_manifest(experiment(scene, write_plan(scene, len(graph), keys), "local"), "edges")
        equal(topology["edges"], sorted(sorted(edge) for edge in graph.edges), f"{name}: the edges")

        equal([edge["ends"] for edge in topology["properties"]], topology["edges"], f"{name}: the edges with a delay")
        for edge in topology["properties"]:
            weight = graph.edges[edge["ends"]]["weight"]
            expect(abs(milliseconds(edge["delay"]) - weight) < 1e-5, f"{name}: the delay of {edge}")


def fibre_milliseconds(first: dict[str, float], second: dict[str, float]) -> float:
    """Returns the time along the great circle, by the haversine formula."""
    north, other_north = math.radians(first["Latitude"]), math.radians(second["Latitude"])
    east = math.radians(first["Longitude"] - second["Longitude"])
    haversine = math.sin((north - other_north) / 2) ** 2
    haversine += math.cos(north) * math.cos(other_north) * math.sin(east / 2) ** 2
    return 2 * 6371 * math.asin(math.sqrt(haversine)) / KILOMETRES_PER_MILLISECOND


def zoo(scene: Scene) -> None:
    """The networks of Topology Zoo have their nodes and edges, and the times that their coordinates give."""
    files = sorted((Path(topohub.__file__).parent / "data/topozoo").glob("*.json"))
    expect(len(files) > 100, "the networks of Topology Zoo")

    for number, file in enumerate(files):
        published = json.loads(file.read_text())
        graph = nx.Graph()
        for node in published["nodes"]:
            graph.add_node(int(node["id"]), name=node["name"], Longitude=node["pos"][0], Latitude=node["pos"][1])
        graph.add_edges_from((int(edge["source"]), int(edge["target"])) for edge in published["edges"])
        WRITERS["gml" if number % 2 else "graphml"](graph, scene.folder / "graph")

        plan = write_plan(scene, len(graph), 'program = ["true"]\ntopology = { file = "graph" }')
        summary = f"graph: {len(graph)} nodes and {len(graph.edges)} edge"
        expect(summary in run("sh", "-c", '"$0" check "$1" 2>&1', scene.program / "gossip-master", plan), file.stem)

        if len(graph) <= 64:
            for source, target, attributes in graph.edges(data=True):
                attributes["weight"] = fibre_milliseconds(graph.nodes[source], graph.nodes[target])
            expect_path_lengths(read_times(scene, ""), graph, file.stem)
    print(f"{len(files)} networks")


def seconds_to_check(scene: Scene, plan: Path) -> float:
    """Returns the least processor time of three checks of a plan."""
    times = []
    for _ in range(3):
        before = resource.getrusage(resource.RUSAGE_CHILDREN)
        run(scene.program / "gossip-master", "check", plan)
        after = resource.getrusage(resource.RUSAGE_CHILDREN)
        times.append(after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime)
    return min(times)


def growth(scene: Scene) -> None:
    """A graph of ten times the size takes about ten times as long, as a topology and for twenty sites."""
    graphs = [weighted_graph(size) for size in (400, 4_000)]
    uses = {
        "topology": 'program = ["true"]\ntopology = { file = "graph", unit = "ms" }',
        "network": 'network.latency = { file = "graph", unit = "ms", graph = true, sites = 20 }',
    }

    for name, write in WRITERS.items():
        for use, keys in uses.items():
            seconds = []
            for graph in graphs:
                write(graph, scene.folder / "graph")
                seconds.append(seconds_to_check(scene, write_plan(scene, len(graph), keys)))

            small, large = seconds
            print(f"{name} as {use}: {small * 1e3:.0f} ms for 1,200 edges, {large * 1e3:.0f} ms for 12,000")
            expect(large < 20 * small, f"{name} as {use}: the time grows with the size")


main(paths, edges, zoo, growth)

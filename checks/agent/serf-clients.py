#!/usr/bin/env -S python3 -B
"""The tests of PyPI's asyncserf and the calls of serfclient give the same results with Serf and with Hearsay."""
# programs: hearsay
# needs: namespaces deb:serf pip:asyncserf,serfclient,msgpack==0.6.2,anyio==3.7.1,trio==0.21.0,pytest,mock
# minutes: 3

import os
import re
import sys
import tarfile
import tempfile
from collections.abc import Callable
from pathlib import Path

from lib.harness import Process, Scene, equal, expect, is_listening, main, run

# These look for Go's words in the error of a failed join. `serfclient` below compares the rest of that response.
ERROR_TEXTS = ("test_joining_a_non_existent_node", "test_joining_an_existing_node_fails", "test_providing_a_single")


def with_both(scene: Scene, observe: Callable[[], dict[str, object]]) -> list[dict[str, object]]:
    """Returns what is observed of an agent of Serf, and of one of Hearsay."""
    ours = ["--name=n1", "--bind=127.0.0.1:7946", "--tags=foo=bar", "--serf-rpc=127.0.0.1:7373"]
    results = []
    for command in (
        ["serf", "agent", "-node=n1", "-bind=127.0.0.1", "-tag=foo=bar"],
        [str(scene.program), "agent", f"--api={scene.folder}/api.sock", "--serf-ignore-unknown", *ours],
    ):
        with Process(scene.folder / "agent.log", *command) as agent:
            agent.wait_for(lambda: is_listening(7373), "its RPC")
            results.append(observe())
    return results


def asyncserf(scene: Scene) -> None:
    """Its own tests that pass with Serf pass with Hearsay, except for those of error texts."""

    def outcomes() -> dict[str, object]:
        command = ["python3", "-m", "pytest", "-rA", "-p", "no:cacheprovider", "-c", os.devnull, "tests"]
        log = scene.folder / "pytest.log"
        log.unlink(missing_ok=True)
        with Process(log, *command, cwd=next(Path(os.environ["SOURCES"]).glob("asyncserf-*/"))) as pytest:
            pytest.child.wait(600)
        found = re.findall(r"^(PASSED|FAILED|ERROR) \S*?::(\S+)", log.read_text(), re.MULTILINE)
        return {name: outcome for outcome, name in found}

    theirs, ours = with_both(scene, outcomes)
    passed = [list(results.values()).count("PASSED") for results in (theirs, ours)]
    print(f"of {len(theirs)} tests, {passed[0]} pass with Serf and {passed[1]} with Hearsay")
    expect(passed[0] >= 80, "the tests do not work with Serf")
    # On a busy machine, a test of queries sometimes fails with Serf.
    differing = [name for name in theirs if ours.get(name) not in (theirs[name], "PASSED")]
    equal([name for name in differing if not any(text in name for text in ERROR_TEXTS)], [], "other outcomes")


def serfclient(scene: Scene) -> None:
    """Each of its calls has the same response, except for error texts and statistics."""
    from serfclient.client import SerfClient  # type: ignore[import-not-found]

    def responses() -> dict[str, object]:
        client = SerfClient()
        calls = {
            "event": client.event("deploy", "v2"),
            "event without a payload": client.event("deploy", coalesce=False),
            "force-leave": client.force_leave("unknown"),
            "join without an agent": client.join(["127.0.0.1:23000"]),
            "join through the RPC port": client.join("127.0.0.1:7373"),
        }
        seen: dict[str, object] = {what: (bool(it.head[b"Error"]), it.body) for what, it in calls.items()}
        for choice in ({}, {"name": "n1"}, {"name": "x"}, {"status": "left"}, {"tags": {"foo": "ba[rz]"}}):
            members = client.members(**choice).body[b"Members"] or []
            seen[str(choice)] = [[it[key] for key in (b"Name", b"Addr", b"Port", b"Status", b"Tags")] for it in members]
        seen["stats"] = {b"agent", b"runtime", b"serf", b"tags"} <= set(client.stats().body)
        client.event("late", "coalesced")
        events = client.stream("user:late").body
        client.connection._socket.settimeout(10)
        seen["stream"] = next(events).body[b"Payload"]
        return seen

    theirs, ours = with_both(scene, responses)
    for what, response in theirs.items():
        equal(ours[what], response, what)


if "SOURCES" in os.environ:
    run("ip", "link", "set", "lo", "up")
    main(asyncserf, serfclient)
else:
    # The tests are only in the source archive, and expect Serf's ports. So they get a network of their own.
    with tempfile.TemporaryDirectory() as folder:
        options = ["--no-deps", "--no-binary=asyncserf", f"--dest={folder}"]
        run("python3", "-m", "pip", "download", *options, "asyncserf==0.21.1", seconds=300)
        with tarfile.open(next(Path(folder).glob("*.tar.gz"))) as archive:
            archive.extractall(folder)
        os.environ["SOURCES"] = folder
        sys.exit(os.spawnlp(os.P_WAIT, "unshare", "unshare", "--net", *sys.argv))

#!/usr/bin/env -S python3 -B
"""Calls beside tonic, on loopback and through a reflector. It prints the figures, and asserts no time."""
# programs: lab
# needs: namespaces
# reads: benches/tonic package:gossip-node clippy.toml
# minutes: 6

import os
from pathlib import Path

from lab.reflected import Network
from lib.harness import Scene, main, run

REPOSITORY = Path(__file__).parents[2]
ROUND_TRIP_MS = 80
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", REPOSITORY / "target")) / "tonic"
CARGO_OPTIONS = ["--manifest-path", REPOSITORY / "benches/tonic/Cargo.toml", "--target-dir", TARGET, "--locked"]


def build() -> Path:
    run("cargo", "build", "--release", *CARGO_OPTIONS, seconds=1800)
    return TARGET / "release/beside-tonic"


def lints(_: Scene) -> None:
    """The benchmark, which is outside of the workspace, passes clippy."""
    run("cargo", "clippy", *CARGO_OPTIONS, "--", "-D", "warnings", seconds=1800)


def loopback(_: Scene) -> None:
    """Each echo is right."""
    print(run(build(), seconds=600))


def far(scene: Scene) -> None:
    """The echo of a mebibyte is right over a long path."""
    program = build()
    network = Network(scene, 2, lambda *_: ROUND_TRIP_MS // 2)
    client, server = network.hosts
    print(run(*client.inside, program, "far", client.address, server.address, *server.inside, seconds=300))
    network.stop()


main(lints, loopback, far)

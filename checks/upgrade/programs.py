"""Today's program beside those of the releases, which build.sh makes."""

import functools
import sys
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from lib import harness
from lib.harness import Scene

PREVIOUS, REFUSED = "0.1.4", "0.1.3"


class Programs(NamedTuple):
    today: Path
    previous: Path
    refused: Path


def main(name: str, *parts: Callable[[Scene, Programs], None]) -> None:
    """Runs the parts of a check whose header has `programs: NAME releases`."""
    if len(sys.argv) < 3:
        sys.exit(f"usage: {sys.argv[0]} PROGRAM FOLDER_OF_RELEASES [PART...]")
    releases = Path(sys.argv.pop(2)).resolve()
    programs = Programs(Path(sys.argv[1]).resolve(), releases / PREVIOUS / name, releases / REFUSED / name)

    def with_programs(part: Callable[[Scene, Programs], None]) -> Callable[[Scene], None]:
        return functools.wraps(part)(lambda scene: part(scene, programs))

    harness.main(*map(with_programs, parts))

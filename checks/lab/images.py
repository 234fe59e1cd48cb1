"""Makes a Docker image with this machine's Python, so that the checks of this area need no registry."""

import os
import re
import shutil
import subprocess
import sys
import sysconfig
import tarfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from lib.harness import Scene, run

# These parts of the standard library are large, and no node imports them.
OMITTED_FOLDERS = {"site-packages", "test", "idlelib", "__pycache__"}


def shared_libraries(programs: list[Path]) -> set[Path]:
    """Returns the paths of the libraries that these programs and modules load."""
    listing = subprocess.run(["ldd", *programs], capture_output=True, text=True, check=False).stdout
    return {Path(path) for path in re.findall(r"(/\S+) \(0x", listing)}


def unless_omitted(entry: tarfile.TarInfo) -> tarfile.TarInfo | None:
    return None if Path(entry.name).name in OMITTED_FOLDERS else entry


@contextmanager
def python_image(scene: Scene) -> Iterator[str]:
    """Yields the name of an image with `python3` and a shell. Removes it afterwards, with the master's own images."""
    label = os.environ["CHECK_LABEL"]
    image = f"hearsay-python:{label}"

    python = Path(sys.executable).resolve()
    standard_library = Path(sysconfig.get_path("stdlib"))
    tools = [Path("/bin/sh"), Path(shutil.which("rm") or "/bin/rm")]
    libraries = shared_libraries([python, *tools, *standard_library.glob("lib-dynload/*.so")])

    archive = scene.folder / "python.tar"
    with tarfile.open(archive, "w", dereference=True) as files:
        for path in (python, standard_library, *tools, *libraries):
            files.add(path, filter=unless_omitted)

        link = tarfile.TarInfo("usr/local/bin/python3")
        link.type = tarfile.SYMTYPE
        link.linkname = str(python)
        files.addfile(link)

    run("docker", "import", archive, image)
    try:
        yield image
    finally:
        run("docker", "image", "rm", "--force", image, f"hearsay-node:{label}", f"hearsay-master:{label}")

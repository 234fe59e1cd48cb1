#!/usr/bin/env -S python3 -B
"""Batches replace what GNU parallel replaces, and keep gzip's output intact."""
# programs: hearsay
# needs: apt:parallel isolated
# minutes: 1

import itertools
import json
import shlex

from lib.demo import Demo
from lib.harness import Scene, equal, main, run

ITEMS = [
    *("dir.d/file", "dir.d/file.tar.gz", ".bashrc", "d/.hidden.txt", "/var/log/", "/srv/a.b/", "../up.c", "ends."),
    *("two words.txt", "my dir/it's.a b", 'say "hi".mp3', "$HOME/`id`;.sh", "back\\slash.x", "ü/größe.jpg"),
    *("{}", "{.}/{/}.x", "https://example.org/a.html?b=c.d", " padded.x ", "-n", "*.c"),
]
PATHS = ["".join(path) for length in range(1, 7) for path in itertools.product("a./", repeat=length)]
WORDS = ["{}", "{.}", "{/}", "{//}", "{/.}", "{#}", "{%}", "{1}", "{1.}", "{-1/}", "{1//}", "{1/.}", "o/{/.}-{#}.{{}}"]


def dry_runs(scene: Scene) -> None:
    """Both dry runs name the same arguments, for awkward items and for all short paths."""
    demo = scene.enter_context(Demo(scene.program, scene.folder, 1))
    items = scene.folder / "items"
    items.write_text("".join(f"{item}\n" for item in ITEMS + PATHS))
    for flags, words in [([], WORDS), (["-I", "@"], ["@", "x@", "{}", "{1}", "{.}", "{1/}"])]:
        batch = ["batch", "run", "--on", "h1", "--each", items, "--expand", "--dry-run", *flags, "--", "echo", *words]
        home = {"PARALLEL_HOME": str(scene.folder)}
        judged = run("parallel", "-j1", "--dry-run", *flags, "echo", *words, "::::", items, env=home).splitlines()
        for item, own, theirs in zip(ITEMS + PATHS, demo.run(*batch).splitlines(), judged, strict=True):
            equal(shlex.split(own), shlex.split(theirs), f"the command for {item!r}")


def real_run(scene: Scene) -> None:
    """The hosts get the arguments that GNU parallel passes."""
    demo = scene.enter_context(Demo(scene.program, scene.folder, 1))
    demo.run("host", "label", "h1", "slots=1")
    items = scene.folder / "items"
    items.write_text("".join(f"{item}\n" for item in ITEMS))
    command = ["printf", "<%s>\\n", *WORDS]
    judged = run("parallel", "-j1", "-q", *command, "::::", items, env={"PARALLEL_HOME": str(scene.folder)})
    own = demo.run("batch", "run", "--on", "h1", "--each", items, "--expand", "--", *command)
    equal(own.splitlines(), judged.splitlines(), "the arguments")
    equal(json.loads(demo.run("batch", "show", 1, "--json"))["successful"], len(ITEMS), "the successful items")


def gzip(scene: Scene) -> None:
    """With --stdout-only, the output of `gzip -vc` for many files is one valid archive."""
    demo = scene.enter_context(Demo(scene.program, scene.folder, 2))
    texts = {scene.folder / f"{number}.txt": run("seq", number, 7, 500_000) for number in range(8)}
    for path, text in texts.items():
        path.write_text(text)
    (scene.folder / "items").write_text("".join(f"{path}\n" for path in texts))
    line = 'cd "$1" && "$0" batch run --on all --each items --stdout-only -- gzip -vc {} >all.gz && gzip -dc all.gz'
    equal(run("sh", "-c", line, scene.program, scene.folder, env=demo.variables), "".join(texts.values()), "all.gz")


main(dry_runs, real_run, gzip)

#!/usr/bin/env -S python3 -B
"""Uploads, previews and starts updates and patches in Chromium, and watches rollbacks, at 1280 and at 390 pixels.

Runs on a demo of six hosts. The narrow run goes through a proxy that refuses bodies above 1 MB, as nginx does by
default.
"""
# programs: hearsay
# needs: apt:chromedriver=chromium-driver isolated
# minutes: 2

import hashlib
import os
import random
import re
import signal
from pathlib import Path

from lib.browser import NARROW, WIDE
from lib.control_page import HOSTS, Page, main, proxy
from lib.demo import EXAMPLE, Demo
from lib.harness import Failure, Scene, equal, run

APT_ROOT = Path(__file__).resolve().parents[1] / "lib/apt-root"


def received(demo: Demo, digest: str) -> int:
    try:
        return int(demo.api("GET", f"artifacts/{digest}")["received"])
    except Failure:
        return 0


def pack(folder: Path, version: str, bad_host: str = "", ballast: int = 0) -> Path:
    """Returns an archive of the example service, with so many random bytes in a further file."""
    file = folder / f"web-{version}.tar"
    run(EXAMPLE / "pack.sh", version, f"{file}.gz", bad_host)
    run("gzip", "--decompress", "--force", f"{file}.gz")
    (folder / "ballast").write_bytes(random.randbytes(ballast))
    run("tar", "--append", "--file", file, "--directory", folder, "ballast")
    return file


def throttle(page: Page, upload_rate: int) -> None:
    """Limits the bytes per second. -1 ends the limit."""
    page.devtools("Network.enable")
    rates = {"uploadThroughput": upload_rate, "downloadThroughput": -1}
    page.devtools("Network.emulateNetworkConditions", offline=False, latency=0, **rates)


def fill(page: Page, version: str, archive: Path, **more: object) -> None:
    page.click("Updates")
    page.click("New update")
    page.write(name="web", version=version, artifact=archive, on="all", parallel=2, ready="3s", soak="1s", **more)


def install(page: Page, demo: Demo, version: str) -> None:
    """Uploads with an interruption, corrects a field, and starts with a double click."""
    archive = pack(demo.folder, version, ballast=4_000_000)
    digest, before = hashlib.sha256(archive.read_bytes()).hexdigest(), len(demo.api("GET", "updates"))
    fill(page, version, archive, every="often")
    page.look("form")
    throttle(page, 300_000)
    page.click("Preview")
    page.wait_for(lambda: received(demo, digest) > 500_000, "a part at the server")
    page.see(" of 4.0 MB")
    page.look("upload")
    page.click("Stop")
    page.see("The upload is stopped.")
    equal(received(demo, digest) < archive.stat().st_size, True, "the upload is incomplete")
    throttle(page, -1)
    page.run("performance.clearResourceTimings()")
    page.click("Preview")
    page.find("[name=every][aria-invalid=true]")
    requests = page.run("return performance.getEntriesByType('resource').map((it) => it.name)")
    equal([url for url in requests if "?offset=" in url][0].count("offset=0&"), 0, "the upload resumes")
    page.look("invalid")
    page.write(every="1m")
    page.click("Preview")
    page.see(f"web {version} on 6 hosts")
    page.see(digest)
    page.run("const start = document.querySelector('.preview .line button'); start.click(); start.click()")
    page.see("The new version was installed on 6 hosts.")
    equal(len(demo.api("GET", "updates")), before + 1, "the number of updates")
    page.picture("control")


def fail_and_roll_back(page: Page, demo: Demo, old: str, version: str) -> None:
    """Watches an update that fails on h4, while the server restarts."""
    fill(page, version, pack(demo.folder, version, "h4"))
    page.click("Preview")
    page.see(f"{old} on all of them")
    page.look("preview")
    page.click("Start")
    page.find("main .state.RUNNING")
    page.look("running")
    os.kill(demo.pid("server"), signal.SIGKILL)
    page.see("The server does not answer.")
    demo.up()
    page.wait_for(lambda: re.search("rolling back|rolled back", page.text()), "the rollback")
    page.look("rolling-back")
    page.see("All changed hosts are restored.")
    equal(page.run("return document.querySelector('.members td').innerText"), "h4", "the first host")
    equal(page.control("Roll back") or page.control("Cancel"), None, "a button")
    page.look("rolled-back")
    page.click("Logs")
    for text in ["Logs of h4", f"prepare web {version}", f"install web {version}", f"roll back web {version}"]:
        page.see(text)
    page.wait_for(lambda: page.run("return document.querySelector('.log pre')?.innerText"), "the output")
    page.look("logs")
    page.click("prepare 6/6")
    page.see(f"verify web {version}")
    equal(re.findall("/proc/self|Retry", page.text()), [], "the internal command, or Retry")
    page.look("job")
    page.click("Updates")
    page.see(f"{old} on 6 hosts")
    page.look("list")
    page.click("Show each host")
    page.see("6 healthy")
    page.look("health")


def roll_back_by_hand(page: Page, demo: Demo, version: str, old: str) -> None:
    """Only an operator is offered the rollback, which must be confirmed."""
    demo.api("POST", "accounts", {"name": "viewer", "password": demo.password(), "roles": {"*": "viewer"}})
    port = int(page.run("return location.port"))
    for name in ["viewer", "admin"]:
        page.log_in(port, page.width, name, demo.password())
        page.click("Updates")
        page.click(f"web {version}")
        page.see("The new version was installed on 6 hosts.")
        if name == "viewer":
            equal(page.control("Roll back"), None, "a viewer's button")
    for answer in ["dismiss", "accept"]:
        page.click("Roll back")
        page.order(f"/alert/{answer}", {})
    page.see("6 restored")
    page.click("History")
    page.see("requested by admin")
    page.wait_for(lambda: [row["version"] for row in demo.api("GET", "components")] == [old] * 6, "the old version")


def repeat_and_follow(page: Page, demo: Demo, version: str) -> None:
    """Repeats the first update with its stored file, and starts its next version on one host."""
    page.click("Updates")
    page.click("web 1.0")
    page.click("Next version")
    page.wait_for(lambda: page.run("return document.querySelector('[name=name]').value") == "web", "the earlier values")
    page.write(version=version, artifact=pack(demo.folder, version), on="h2")
    page.click("Preview")
    page.see("services and check")
    page.click("Start")
    page.see("The new version was installed on 1 host.")
    page.click("Updates")
    page.see("mixed: ")
    page.look("mixed")
    page.click("web 1.0")
    page.click("Repeat")
    page.see("the earlier file is used")
    page.look("repeat")
    page.click("Preview")
    page.click("Start")
    page.see("The new version was installed on 1 host; 5 unchanged.")
    page.look("unchanged")


def patch(page: Page, root: Path, version: str) -> None:
    """Searches for updates, installs those for security, and rolls them back in two attempts."""
    run(APT_ROOT, root, "publish", "stable-security", "libdemo", version)
    run(APT_ROOT, root, "publish", "stable", "demo-tools", version)
    page.click("Patches")
    page.write(on="h1")
    page.click("Search for updates")
    page.see(f"→ {version}")
    page.see("2 packages, 1 for security")
    page.look("pending")
    page.click("New patch")
    page.write(soak="0s")
    page.click("Preview")
    page.see("security patches on 1 host")
    page.look("new-patch")
    page.click("Start")
    page.see("Packages were upgraded on 1 host.")
    page.look("patch")
    installed = run(APT_ROOT, root, "run", "dpkg-query", "--show").split()
    equal(installed, ["demo-tools", "1", "libdemo", version], "packages")

    run(APT_ROOT, root, "run", "apt-mark", "hold", "libdemo")
    page.click("Roll back")
    page.order("/alert/accept", {})
    page.see("Not restored on 1 host: libdemo.")
    page.see("rollback incomplete", "main .state")
    page.look("not-restored")

    run(APT_ROOT, root, "run", "apt-mark", "unhold", "libdemo")
    page.click("Roll back again")
    page.order("/alert/accept", {})
    page.see("1 restored")


def leave_out(page: Page, root: Path) -> None:
    """A patch that leaves out a held package is incomplete, and can be rolled back."""
    for name in ["libdemo", "demo-tools"]:
        run(APT_ROOT, root, "publish", "stable-security", name, "7")
    run(APT_ROOT, root, "run", "apt-mark", "hold", "libdemo")

    page.run("location.hash = '#/patches/new?security&on=h1'")
    page.write(soak="0s")
    page.click("Preview")
    page.click("Start")
    page.see("Some of the chosen work is not done")
    page.see("left out libdemo 7 (security): kept back", ".notes")
    for width in (WIDE, NARROW):
        page.resize(width)
        page.look("incomplete")

    page.click("Overview")
    page.click(None, ".attention li:has(.DOUBTFUL) a")
    page.confirm("Roll back")
    page.see("1 restored")
    run(APT_ROOT, root, "run", "apt-mark", "unhold", "libdemo")


def repack(page: Page, root: Path, name: str) -> None:
    """Patches a package whose old file is gone, and sees the file that its rollback leaves different."""
    run(APT_ROOT, root, "publish", "stable", name, "1")
    run(APT_ROOT, root, "run", "apt-get", "install", "--yes", name)
    run(APT_ROOT, root, "run", "apt-get", "clean")
    for index in root.glob("repository/dists/*/*/*/Packages"):
        index.write_text("")

    script = root / "files/DEBIAN/postinst"
    script.parent.mkdir(parents=True)
    script.write_text(f'#!/bin/sh\necho new >"$DPKG_ROOT/etc/{name}.conf"\n')
    script.chmod(0o755)
    run(APT_ROOT, root, "publish", "stable-security", name, "2")

    page.click("Patches")
    page.write(on="h1")
    page.click("Search for updates")
    page.see(name)
    page.see("no old file")
    page.look("no-old-file")
    page.click("New patch")
    page.write(soak="0s")
    page.click(None, "[name=repack]")
    page.click("Preview")
    page.see(f"will rebuild these packages: {name} 1")
    page.look("forecast")
    page.click("Start")
    page.see("Packages were upgraded on 1 host.")

    (root / f"etc/{name}.conf").write_text("edited\n")
    page.click("Roll back")
    page.order("/alert/accept", {})
    page.see(f"somebody has changed it after the update: /etc/{name}.conf")
    page.look("different-files")


def synced_copy(scene: Scene, page: Page, demo: Demo) -> None:
    """The page of a rolled back update names the host that keeps its release from a sync."""
    demo.run("update", "web=7", "--archive", pack(scene.folder, "7"), "--on", "h1", "--soak", "0s")
    original = demo.api("GET", "updates?name=web")[0]["id"]
    demo.run("update", "sync", "web", "--on", "h1,h2")
    demo.api("POST", f"updates/{original}/rollback")

    page.run(f"location.hash = '#/updates/{original}'")
    for width in (WIDE, NARROW):
        page.resize(width)
        page.see("web 7 is still on h2, from the sync in")
        page.look("synced-copy")


def add_service(demo: Demo, needed: Path) -> None:
    """Adds the service `pair` on two hosts. It cannot spare a member while the file `needed` exists."""
    stack = demo.folder / "pair"
    (stack / "node").mkdir(parents=True)
    (stack / "stack.toml").write_text("name = 'pair'\nversion = '1'\n[[role]]\nname = 'node'\n")
    scripts = {
        "run.sh": "exec sleep 3600",
        "check.sh": "true",
        "safe.sh": f"[ ! -e '{needed}' ] || {{ echo the other member is down; exit 1; }}",
    }
    for name, line in scripts.items():
        (stack / "node" / name).write_text(f"{line}\n")

    demo.run("stack", "add", stack)
    demo.run("service", "add", "pair", "--stack", "pair", "--on", "h1,h2", "--soak", "0s")


def maintain(page: Page, demo: Demo, root: Path, name: str, needed: Path) -> None:
    """Installs a tested version on the host of a service, and rolls it back although the service needs the member."""
    for version in ["1", "2"]:
        run(APT_ROOT, root, "publish", "stable", name, version)
    go_back = (APT_ROOT, root, "run", "apt-get", "install", "--yes", "--allow-downgrades", f"{name}=1")
    run(*go_back)
    demo.run("patch", "apply", name, "--on", "h3", "--soak", "0s")
    run(*go_back)
    run(APT_ROOT, root, "publish", "stable", name, "3")

    page.run("location.hash = '#/patches/new'")
    page.write(on="h1", soak="0s", packages=name, like="h3")
    # The packages in the folder never need a reboot, so no machine reboots.
    page.click(None, "[name=reboot]")
    page.click("Preview")
    page.see("pair on h1")
    page.see(f"{name}=2")
    page.look("maintenance-preview")
    page.click("Start")
    page.see("Packages were upgraded on 1 host.")
    equal(run(APT_ROOT, root, "run", "dpkg-query", "--show", name).split(), [name, "2"], "the tested version")

    needed.touch()
    page.click("Roll back")
    page.order("/alert/accept", {})
    page.see("pair cannot spare its member: the other member is down")
    page.look("restore-waits")

    page.click("Ignore services")
    page.order("/alert/accept", {})
    page.see("1 restored")
    needed.unlink()


def check(scene: Scene, page: Page, files: Path | None) -> None:
    # The hosts manage packages in a folder, and not those of this machine.
    root, demo = scene.folder / "packages", Demo(scene.program, scene.folder, HOSTS)
    run(APT_ROOT, root, "init")
    for name in ["libdemo", "demo-tools"]:
        run(APT_ROOT, root, "publish", "stable", name, "1")
        run(APT_ROOT, root, "run", "apt-get", "install", "--yes", name)
    demo.variables |= {"APT_CONFIG": str(root / "apt.conf"), "DPKG_ROOT": str(root)}
    scene.enter_context(demo)
    proxied = proxy(scene, demo.port(), files)
    for width, port, good, bad in [
        (WIDE, proxied if files else demo.port(), "1.0", "2.0"),
        (NARROW, proxied, "3.0", "4.0"),
    ]:
        page.log_in(port, width, "admin", demo.password())
        install(page, demo, good)
        fail_and_roll_back(page, demo, good, bad)
    roll_back_by_hand(page, demo, "3.0", "1.0")
    for width, version in [(WIDE, "5"), (NARROW, "6")]:
        page.resize(width)
        repeat_and_follow(page, demo, version)
        patch(page, root, version)
    leave_out(page, root)
    for width, name in [(WIDE, "demo-web"), (NARROW, "demo-mail")]:
        page.resize(width)
        repack(page, root, name)
    synced_copy(scene, page, demo)

    needed = scene.folder / "needed"
    add_service(demo, needed)
    for width, name in [(WIDE, "demo-cache"), (NARROW, "demo-queue")]:
        page.resize(width)
        maintain(page, demo, root, name, needed)


if __name__ == "__main__":
    main(__doc__, check)

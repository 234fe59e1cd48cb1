#!/usr/bin/env -S python3 -B
"""The overview shows the one failure of 200 hosts on its first screen, and their drift; batches and schedules work."""
# programs: hearsay
# needs: apt:chromedriver=chromium-driver apt:git isolated
# minutes: 6

import os
import signal
import socket
from pathlib import Path

from lib.browser import HEIGHT, NARROW, WIDE
from lib.control_page import HOSTS, Page, main, proxy
from lib.demo import EXAMPLE, Demo
from lib.harness import Scene, equal, expect, run, until

MANY = 200
FINDINGS = ".attention li"
MARKUP = "<img src=x onerror=alert(1)>"


def save(demo: Demo, name: str, line: str, cron: str = "", on: str = "all") -> None:
    job = {"stage": [{"on": on, "exec": {"script": line, "env": {"TOKEN": "s3cret"}}}]}
    timing = {"cron": cron, "zone": "Europe/Berlin"} if cron else {}
    demo.api("POST", "schedules?replace=true", {"name": name, "job": job, **timing})


def install(demo: Demo, version: str, on: str, bad_host: str = "", code: int = 0) -> None:
    archive = demo.folder / f"web-{version}.tar.gz"
    run(EXAMPLE / "pack.sh", version, archive, bad_host)
    flags = ["--archive", archive, "--on", on, "--ready", "3s", "--soak", "0s", "--every", "1s"]
    run(demo.program, "update", f"web={version}", *flags, env=demo.variables, code=code)


def add_hosts(scene: Scene, demo: Demo) -> None:
    """Starts agents that do not gossip with each other, which would keep a small machine busy."""
    token = demo.api("POST", "join-tokens", {"cluster": "demo", "uses": MANY - 1})["token"]
    for number in range(2, MANY + 1):
        folder = scene.folder / (name := f"h{number}")
        folder.mkdir()
        (folder / "machine").write_text(name)
        flags = ["--name", name, "--network", name, "--bind", "127.0.0.1:0", "--data", folder, "--api", folder / "api"]
        scene.background(name, scene.program, "agent", *flags, env={"HEARSAY_SERVER": token})
    until(lambda: sum(host["connected"] for host in demo.api("GET", "hosts")), MANY, "connected hosts", 180)


def make_web_hosts(demo: Demo, numbers: range) -> None:
    for number in numbers:
        demo.api("PATCH", f"hosts/h{number}", {"merge": {"role": "web"}})


def configuration(scene: Scene, page: Page, demo: Demo, port: int) -> None:
    """The hosts share this machine's files, so one edit is a drift on all that manage the file."""
    folder, target = scene.folder / "fleet", scene.folder / "etc"
    folder.mkdir()
    shared = [f'file."{target}/{name}.conf" = {{ content = "{name}" }}' for name in "abcde"]
    (folder / "all.toml").write_text("\n".join(['on = "role=web"', *shared]))
    (folder / "one.toml").write_text(f'on = "h7"\nfile."{target}/own.conf" = {{ content = "own" }}')
    target.mkdir()
    for name in "abcde":
        (target / f"{name}.conf").write_text(name)
    git = ["git", "-C", str(folder), "-c", "user.name=Olga", "-c", "user.email=olga@example.org"]
    for command in (["init", "-q"], ["add", "."], ["commit", "-qm", "Begin"]):
        run(*git, *command)
    commit = run(*git, "rev-parse", "--short", "HEAD").strip()

    make_web_hosts(demo, range(1, MANY - 1))
    demo.run("apply", folder, "--soak", "0s", "--every", "1h", "--parallel", "20")
    make_web_hosts(demo, range(MANY - 1, MANY + 1))
    update = demo.api("GET", "updates")[0]["id"]
    for name in "abcde":
        (target / f"{name}.conf").write_text("edited")

    page.log_in(port, WIDE, "admin", demo.password(), MANY)
    page.see("h199, h200", FINDINGS)
    page.click("Configuration fleet on 2 hosts")
    page.click("Look now")
    page.see("Looked at", seconds=180)

    for width in (WIDE, NARROW):
        page.log_in(port, width, "admin", demo.password(), MANY)
        page.see(f"ago on h1, h2, h3, h4, h5 and 193 more: file {target}/a.conf: content differs", FINDINGS)
        equal(len(page.texts(FINDINGS)), 2, "the findings about drift and hosts that are behind")
        page.look("overview-drift")
        page.click("Configuration fleet on 198 hosts")
        until(lambda: len(page.texts(".drift li")), 6, "the five files and the hosts that are behind")
        page.look("drift")

        page.open(f"http://127.0.0.1:{port}/#/hosts/h7")
        page.see("e.conf: content differs", ".drift")
        page.look("host-drift")
        page.open(f"http://127.0.0.1:{port}/#/history?host=h7")
        page.see("own.conf", "tr:has(.result .label)")
        page.look("history-of-apply")

        page.open(f"http://127.0.0.1:{port}/#/updates/{update}")
        page.see(commit, "dl")
        page.see("own.conf", ".changes li")
        equal([text.strip() for text in page.texts("main .title :is(button, .button)")], ["Roll back"], "the buttons")
        page.look("apply")

    for name in "abcde":
        (target / f"{name}.conf").write_text(name)
    page.open(f"http://127.0.0.1:{port}/#/hosts/h7")
    page.click("Look now")
    page.see("Nothing has drifted", ".drift")

    page.open(f"http://127.0.0.1:{port}/#/updates/new?from={update}")
    page.see("fleet is a configuration", ".problem")
    page.open(f"http://127.0.0.1:{port}/#/updates/{update}")
    page.confirm("Roll back")
    page.see("All changed hosts are restored", seconds=180)
    expect(not (target / "own.conf").exists(), "the rollback has removed the new file")


def one_failure(scene: Scene, page: Page, files: Path | None) -> None:
    with Demo(scene.program, scene.folder / "many", 1) as demo, Scene(scene.program) as agents:
        add_hosts(agents, demo)
        port = proxy(scene, demo.port(), files) if files else demo.port()
        page.log_in(port, WIDE, "admin", demo.password(), MANY)
        page.see("Nothing now or in the last 7 days", ".attention")
        save(demo, "backup", "true", "30 2 1 * *")
        save(demo, "disk-space", '[ "$HEARSAY_HOST" != h137 ]', "0 6 1 * *")
        run(demo.program, "schedule", "run", "disk-space", env=demo.variables, code=1)
        # Later successes and running work must not push it out of sight.
        for number in range(1, 61):
            demo.run("exec", "--on", f"h{number}", "--", "true")
        for _ in range(12):
            demo.run("exec", "--detach", "--on", "h1", "--", "sleep", "600")
        for width in (WIDE, NARROW):
            page.log_in(port, width, "admin", demo.password(), MANY)
            page.see("h137", FINDINGS)
            equal(len(page.texts(FINDINGS)), 1, "the number of findings")
            bottom = page.run("return arguments[0].getBoundingClientRect().bottom + scrollY", page.find(FINDINGS))
            expect(bottom <= HEIGHT, f"the failure ends {bottom} pixels from the top")
            page.look("one-failure")
            page.picture("overview")
            page.click("Job 1: disk-space")
            page.see("199 succeeded")

        save(demo, "disk-space", "true", "0 6 1 * *")
        demo.run("schedule", "run", "disk-space")
        page.click("Overview")
        page.see("Nothing now or in the last 7 days", ".attention")
        configuration(scene, page, demo, port)
        page.open("about:blank")


def batches(page: Page, demo: Demo) -> None:
    items = demo.folder / "items"
    items.write_text("\n".join([*map(str, range(70)), MARKUP]))
    command = ["sh", "-c", 'echo "got $1"; [ "$1" -ge 0 ]', "sh", "{}"]
    run(demo.program, "batch", "run", "--on", "all", "--each", items, "--", *command, env=demo.variables, code=1)
    number = demo.api("GET", "batches")[0]["id"]
    page.click("Overview")
    page.click(f"Batch {number}")
    page.see(MARKUP, "tbody")
    equal(len(page.texts("tbody tr")), 1, "the failed items")
    page.look("batch")
    page.click("All")
    page.click("Next items")
    until(lambda: len(page.texts("tbody tr")), 21, "the items of the second page")
    page.click("Output")
    page.see("got 50")
    demo.run("batch", "run", "--detach", "--on", "all", "--count", "500", "--", "sh", "-c", "sleep 600", "{}")
    page.click("Batches")
    page.see("running", "tbody")
    page.look("batches")
    page.click(str(number + 1))
    page.confirm("Cancel")
    page.see("500 cancelled")


def schedules(page: Page, demo: Demo) -> None:
    save(demo, "report", f"echo '{MARKUP}'", "0 6 1 * *")
    page.click("Schedules")
    page.see("no run yet", "tbody")
    page.look("schedules")
    page.click("report")
    page.click("Pause")
    page.see("paused", "dl")
    equal(demo.api("GET", "schedules/report")["paused"], True, "paused")
    page.click("Resume")
    page.confirm("Run now")
    page.see(MARKUP, ".group")
    page.order("/back", {})
    page.see("successful", "dl")
    page.click(None, "summary")
    page.see(MARKUP, "details")
    expect("TOKEN" in page.text() and "s3cret" not in page.text(), "only the variable's name is shown")
    page.look("schedule")
    page.confirm("Remove this schedule")
    page.see("Schedules", "h1")
    expect(all(row["name"] != "report" for row in demo.api("GET", "schedules")), "the schedule is removed")


def break_things(demo: Demo) -> list[str]:
    """Returns a text of each finding that this causes."""
    install(demo, "1.0", "h[1-4]")
    install(demo, "1.1", "h1")
    install(demo, "2.0", "h2", bad_host="h2", code=1)
    os.kill(int((demo.root("h3") / "web.pid").read_text()), signal.SIGKILL)
    save(demo, "slow", "sleep 600", "* * * * * *", on="h1")
    until(lambda: bool(demo.api("GET", "schedules/slow")["last_skip"]), True, "a skip")
    demo.run("schedule", "pause", "slow")
    save(demo, "backup", "true", "30 2 * * *", on="h1")
    run(demo.program, "exec", "--on", "h5", "--", "ls", MARKUP, env=demo.variables, code=1)
    os.kill(demo.pid("h6"), signal.SIGKILL)
    lasting = ["Host h6", "Component web", "Source redis", "Webhook chat"]
    return [*lasting, "web 2.0", "Schedule slow", MARKUP, "Batch 1", "Batch 3"]


def check(scene: Scene, page: Page, files: Path | None) -> None:
    page.patience = 60
    one_failure(scene, page, files)
    # A port that is bound and does not listen refuses connections.
    closed = scene.enter_context(socket.socket())
    closed.bind(("127.0.0.1", 0))
    flags = ["--redis", f"redis://127.0.0.1:{closed.getsockname()[1]}", "--redis-account=admin"]
    demo = scene.enter_context(Demo(scene.program, scene.folder / "few", HOSTS, *flags))
    port = proxy(scene, demo.port(), files) if files else demo.port()
    demo.api("POST", "schedules", {"name": "security", "patch": {"on": "all", "security": True}})
    for width in (WIDE, NARROW):
        page.log_in(port, width, "admin", demo.password())
        batches(page, demo)
        schedules(page, demo)
    demo.run("webhook", "add", "chat", f"http://127.0.0.1:{closed.getsockname()[1]}/")
    expected = break_things(demo)
    for width in (WIDE, NARROW):
        page.log_in(port, width, "admin", demo.password())
        page.click("Show 1 more")
        for text in expected:
            page.see(text, FINDINGS)
        equal(len(page.texts(FINDINGS)), len(expected), "the number of findings")
        page.see("1.0 on 3 hosts, 1.1 on 1 host", ".versions li:has(.WARNING)")
        page.look("overview")
        page.click("Dismiss past failures")
        until(lambda: len(page.texts(FINDINGS)), 4, "the findings that last")
        page.click("Show dismissed")
    demo.api("POST", "accounts", {"name": "vera", "password": demo.password(), "roles": {"demo": "viewer"}})
    page.log_in(port, NARROW, "vera", demo.password())
    page.see("Host h6", FINDINGS)
    equal(page.texts(".problem"), [], "a viewer's problems")
    page.click("Schedule slow")
    page.see("has not ended")
    equal((page.texts("main button"), page.texts("details")), ([], []), "a viewer's buttons and scripts")
    page.look("skipped")
    page.open(f"http://127.0.0.1:{port}/#/schedules/security")
    page.see("yes", "section dl")
    page.open(f"http://127.0.0.1:{port}/#/hosts")
    page.see("Hosts", "h1")


if __name__ == "__main__":
    main(__doc__, check)

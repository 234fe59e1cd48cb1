#!/usr/bin/env -S python3 -B
"""In the web UI, at both widths: an admin saves a job with a secret, and a help desk account without a role runs it."""
# programs: hearsay
# needs: apt:chromedriver=chromium-driver isolated
# minutes: 6

import http.server
from pathlib import Path
from typing import Any

from lib.browser import NARROW, WIDE
from lib.control_page import Page, main, proxy
from lib.demo import Demo
from lib.harness import Scene, equal, expect, serve, until

HOSTS = 3
SECRET = "hunter2-of-the-check"
DESCRIPTION = "Restarts a service that hangs. Its users lose their connections."
MARKUP = "<img src=x onerror=alert(1)>"

# The hosts of a demo are this machine, so the job only says that it restarts something. It fails for postgres.
RESTART = 'echo "restarted $SERVICE for $TICKET with $PASSWORD"; sleep "0.${#TICKET}"; [ "$SERVICE" != postgres ]'


class Team:
    """The people of one demo, who take turns at one browser. They all have the admin's password."""

    def __init__(self, page: Page, demo: Demo, port: int, width: int) -> None:
        self.page = page
        self.demo = demo
        self.port = port
        self.width = width

    def log_in(self, name: str, has_role: bool = True) -> None:
        self.page.log_in(self.port, self.width, name, self.demo.password(), HOSTS if has_role else 0)

    def visit(self, address: str) -> None:
        self.page.open(f"http://127.0.0.1:{self.port}/#/{address}")

    def add_account(self, name: str, roles: dict[str, str]) -> None:
        self.demo.api("POST", "accounts", {"name": name, "password": self.demo.password(), "roles": roles})

    def menu(self) -> list[str]:
        return self.page.texts("nav a")

    def buttons(self) -> list[str]:
        return [text.strip() for text in self.page.texts("main :is(button, .button)")]


def write(page: Page, prefix: str, **fields: str) -> None:
    page.write(**{f"{prefix}-{name}": text for name, text in fields.items()})


def choose(page: Page, field: str, option: str) -> None:
    page.click(option, f"[name={field}] option")


def run_restart(page: Page, service: str, ticket: str) -> None:
    choose(page, "value-service", service)
    write(page, "value", ticket=ticket)
    page.click("Run now")


def admin_saves_the_job(team: Team) -> None:
    page = team.page
    team.log_in("admin")
    page.click("Schedules")
    page.click("New saved job")
    page.write(name="restart-service", description=DESCRIPTION)

    page.click("Add a parameter")
    write(page, "parameter-1", name="service", description="The one that hangs", choices="nginx\nredis\npostgres")
    write(page, "parameter-1", default="nginx")
    page.click("Add a parameter")
    write(page, "parameter-2", name="ticket", description="The ticket that asks for it", pattern="[A-Z]+-[0-9]+")

    # The draft waits while the admin sets the secret that it needs.
    page.click("Secrets")
    page.click("New secret")
    page.write(name="service-password", value=SECRET)
    page.look("new-secret")
    page.click("Save")
    page.see("service-password", "tbody")
    page.look("secrets")
    page.click("Schedules")
    page.click("New saved job")

    write(page, "stage-1", on="h1,h2", code=RESTART)
    page.see("Now 2 hosts")
    page.click("Save")
    page.see('choose "Shell line"', ".problem")
    page.click("Shell line")
    for number, name in enumerate(["service", "ticket"], start=1):
        page.click("Add a variable")
        write(page, f"stage-1-variable-{number}", name=name.upper(), value="{{" + name + "}}")
    page.click("Add a secret")
    write(page, "stage-1-variable-3", name="PASSWORD")
    choose(page, "stage-1-variable-3-value", "service-password")
    page.look("new-job")
    page.click("Save")
    page.see("PASSWORD from service-password", ".stage")


def admin_allows_the_help_desk(team: Team) -> None:
    page = team.page
    page.click("Accounts")
    page.click("Add an account")
    page.write(name="helpdesk", password=team.demo.password())
    choose(page, "role", "none")
    page.click("Add")
    page.see("no role", "tbody")
    page.write(**{"token-name": "deploy"})
    page.click("Make it")
    page.see("deploy", "section tbody")
    page.look("accounts")

    page.click("Schedules")
    page.click("restart-service")
    page.write(grantee="helpdesk")
    page.click("Allow")
    page.see("helpdesk", ".access .entries")

    token = page.run("return JSON.parse(sessionStorage.getItem('hearsay /')).token")
    page.click("Log out")
    page.see("Log in")
    status = "return fetch('api/whoami', { headers: arguments[0] }).then(it => it.status)"
    until(lambda: page.run(status, {"Authorization": f"Bearer {token}"}), 401, "the status for an ended login")


def help_desk_runs_it(team: Team) -> None:
    page = team.page
    team.demo.api("POST", "schedules", {"name": "other", "job": {"stage": [{"on": "all", "exec": {"shell": "true"}}]}})
    team.log_in("helpdesk", has_role=False)
    page.see("restart-service", "tbody")
    equal((team.menu(), team.buttons()), (["Saved jobs", "Account"], []), "the help desk's menu and buttons")
    equal(len(page.texts("tbody tr")), 1, "the help desk's saved jobs")
    page.look("helpdesk-list")

    page.click("restart-service")
    page.see("The one that hangs", ".start")
    page.see(DESCRIPTION)
    page.see("It runs on 2 hosts: h1, h2", ".start")
    equal(team.buttons(), ["Run now"], "the help desk's buttons")
    run_restart(page, "redis", "1; id")
    page.see("ticket", ".start .problem")
    page.find("[name=value-ticket][aria-invalid=true]")
    page.look("helpdesk-form")

    run_restart(page, "redis", "OPS-7")
    page.see("restarted redis for OPS-7 with ***", ".group")
    page.see("2 succeeded")
    page.see("started by helpdesk")
    expect(SECRET not in page.text() and "echo" not in page.text(), "the secret and the command are hidden")
    page.look("helpdesk-output")
    page.click("h1")
    page.see("restarted redis for OPS-7 with ***", ".log")

    page.click("restart-service")
    run_restart(page, "postgres", "OPS-12345")
    page.see("2 failed")
    equal((team.buttons(), page.texts(".problem")), ([], []), "the help desk's buttons and errors at a failed job")
    page.click("restart-service")
    page.see("1 failed, 1 successful", ".chart")
    page.look("helpdesk-runs")

    page.click("Account")
    page.see("this one")
    equal(page.texts(".problem"), [], "the errors at the help desk's account")
    team.visit("hosts")
    page.see("This page is not for your account.")


def admin_reads_the_results(team: Team) -> None:
    page = team.page
    team.log_in("admin")
    page.click("Schedules")
    page.click("restart-service")
    page.see("helpdesk", ".past-runs tbody")
    page.look("schedule")
    page.picture("saved-job")
    page.click(None, ".chart .FAILED a")
    page.see("restarted postgres")

    team.demo.run("exec", "--on", "h1", "--", "true")
    page.click("Jobs")
    until(lambda: len(page.texts("tbody tr")), 3, "all jobs")
    page.write(search="RESTART")
    until(lambda: len(page.texts("tbody tr")), 2, "the jobs that were found")
    page.look("jobs")

    page.click("History")
    page.see("helpdesk", "tbody")
    expect("task.started" not in page.text(), "the history begins without tasks")
    equal(page.text().count("job.submitted"), 1, "the jobs that a person has submitted")
    page.look("history")
    page.click("Everything")
    page.see("task.started")


def admin_reads_the_history_of_a_host(team: Team) -> None:
    page = team.page
    source = team.demo.folder / "motd"
    source.write_text("hello")
    for _ in range(2):
        team.demo.run("put", source, team.demo.folder / "site.conf", "--on", "h1")

    team.visit("hosts/h1")
    page.click("What has changed")
    results = ["successfulunchanged", "successfulchanged", "successful", "failed", "successful"]
    until(lambda: ["".join(text.split()) for text in page.texts(".result")], results, "the results of the jobs")
    page.see("helpdesk", "tr:has(.result .FAILED)")
    expect("task." not in page.text(), "the tasks have no lines of their own")
    page.look("history-of-host")

    page.write(search="site.conf")
    choose(page, "since", "the last hour")
    until(lambda: len(page.texts("tbody tr")), 2, "the lines about the file")


def help_desk_waits_its_turn(team: Team) -> None:
    page = team.page
    gate = team.demo.folder / "gate"
    stage = {"on": "h1", "exec": {"shell": f'until [ -e "{gate}" ]; do sleep 0.1; done; echo {{{{user}}}} is unlocked'}}
    job = {"parameters": {"user": {"choices": ["ann", "bob"]}}, "stage": [stage]}
    team.demo.api("POST", "schedules", {"name": "unlock", "job": job})
    team.demo.run("schedule", "allow", "unlock", "helpdesk")
    first = team.demo.api("POST", "schedules/unlock/run", {"values": {"user": "ann"}})["job"]

    team.log_in("helpdesk", has_role=False)
    page.click("unlock")
    choose(page, "value-user", "bob")
    page.click("Run now")
    page.see(f"waits for job {first}")
    page.look("helpdesk-waits")
    gate.touch()
    page.see("bob is unlocked", "main")

    team.demo.run("schedule", "rm", "unlock")
    team.log_in("admin")


def admin_adds_a_secret_parameter(team: Team) -> None:
    page = team.page
    team.visit("schedules/restart-service/edit")
    page.click("Add a parameter")
    write(page, "parameter-3", name="pin", description=MARKUP)
    page.click(None, "[name=parameter-3-secret]")

    page.click("Add a stage")
    write(page, "stage-2", code="printenv 'PIN'")
    page.click("Add a variable", "[aria-label='Stage 2'] button")
    write(page, "stage-2-variable-1", name="PIN", value="{{pin}}")
    page.click("Save")
    page.see("Stage 2, variable PIN: `pin` is secret", ".problem")
    page.see('a variable of the kind "Masked text"', ".problem")
    page.look("secret-in-text")

    choose(page, "stage-2-variable-1-source", "Masked text")
    write(page, "stage-2-variable-1", value="{{pin}}")
    page.click(None, "[aria-label='Move parameter 3 up']")
    page.click(None, "[aria-label='Move stage 2 up']")
    page.click("Save")

    page.see(MARKUP, ".start")
    equal([text.split()[0] for text in page.texts(".start label")], ["service", "pin", "ticket"], "the order of fields")
    page.act(page.find("[name=value-pin][type=password]"), "value", {"text": "4711-0815"})
    run_restart(page, "nginx", "OPS-8")
    page.see("***", "#stage-1 pre")
    page.see("restarted nginx for OPS-8 with ***", "#stage-2")


def removing_the_secret_warns(team: Team) -> None:
    page = team.page
    page.click("Secrets")
    page.confirm("Remove")
    page.see("restart-service", ".warnings")
    page.look("warning")
    page.click("Dismiss")
    team.visit("schedules/restart-service")
    page.see("service-password", ".obstacle")
    page.click("Deny")
    until(lambda: team.demo.api("GET", "schedules/restart-service")["grantees"], [], "the grantees")


def editing_keeps_what_the_form_lacks(team: Team) -> None:
    page = team.page
    demo = team.demo
    target = demo.folder / "written"
    stages: list[dict[str, Any]] = [
        {"on": "h1", "exec": {"command": ["echo", "it's", ""], "env": {"WORD": "first"}}},
        {"on": "h1", "wait": "5m", "exec": {"script": 'echo "$WORD $(cat)"', "env": {"WORD": "second"}, "stdin": "in"}},
        {"on": "h1", "file": {"to": str(target), "content": "kept", "mode": "600"}},
    ]
    demo.api("POST", "schedules", {"name": "nightly", "job": {"exclusive": False, "stage": stages}})
    saved = demo.api("GET", "schedules/nightly/export")["job"]

    # A change of the times leaves the work and the owner as they are.
    team.add_account("olga", {"demo": "operator"})
    team.log_in("olga")
    team.visit("schedules/nightly/edit")
    page.click(None, "[name=timed]")
    page.write(cron="30 2 31 2 *")
    page.see("never due", ".next-runs")
    page.write(cron="30 2 1 1 *", zone="Europe/Berlin", **{"catch-up": "2h"})
    page.see("-01-01 02:30", ".next-runs")
    page.click("Save")
    page.see("starts up to 2h late")
    equal(demo.api("GET", "schedules/nightly")["owner"], "admin", "the owner after a change of the times")
    equal(demo.api("GET", "schedules/nightly/export")["job"], saved, "the job after a change of the times")

    # The stages that move up must keep their own withheld values.
    page.click("Edit")
    page.click(None, "[aria-label='Remove stage 1']")
    page.see("saving makes you the owner")
    page.look("edit")
    page.click("Save")
    page.see("olga", "dl")
    edited = demo.api("GET", "schedules/nightly/export")["job"]
    first, second = edited["stage"]
    equal((edited["exclusive"], first["wait"], second["file"]["mode"]), (False, "5m", "600"), "the other options")
    page.confirm("Run now")
    page.see("second in", ".group")
    until(lambda: target.exists() and target.read_text(), "kept", "the written file")

    team.log_in("admin")
    team.visit("accounts/olga")
    page.confirm("Remove this account")
    page.see("nightly", ".warnings")
    team.visit("schedules")
    page.see("cannot run", "tbody")
    page.look("broken-in-list")
    team.visit("schedules/nightly")
    page.see("olga", ".obstacle")
    page.look("obstacle")
    page.confirm("Take over")
    until(lambda: page.texts(".obstacle"), [], "the obstacles after taking over")


def admin_sets_a_webhook(team: Team, scene: Scene) -> None:
    status_by_path = {"/wrong": 400, "/right": 204}

    class Receiver(http.server.BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            self.rfile.read(int(self.headers["Content-Length"]))
            self.send_response(status_by_path[self.path])
            self.end_headers()

    page = team.page
    receiver = f"http://127.0.0.1:{serve(scene, Receiver)}"
    page.click("Webhooks")
    page.click("New webhook")
    page.write(name="chat", url=f"{receiver}/wrong")
    page.click(None, "[value='host.returned']")
    page.click(None, "summary")
    page.look("new-webhook")
    page.click("Save")
    page.see("whsec_")
    page.click("Test")
    page.see("400", ".webhook .problem")

    failing_job = {"stage": [{"on": "h1", "exec": {"command": ["false"]}}]}
    team.demo.api("POST", "jobs", failing_job)
    page.see("1 message set aside")
    team.demo.api("POST", "jobs", failing_job)
    page.see("2 messages set aside")

    page.click("Edit")
    page.write(url=f"{receiver}/right")
    page.click("Save")
    page.click("Test")
    page.see("The test message was delivered.")
    page.see("host.returned", ".webhook")
    page.see("component.drifted", ".webhook")
    page.confirm("New secret")
    page.see("signs until")
    page.click(None, "summary")
    page.see("failed on h1", ".webhook .entries")
    page.look("webhooks")
    page.click("Discard")
    until(lambda: len(page.texts(".webhook .entries li")), 1, "the messages after one was discarded")
    page.click("Send again")
    until(lambda: page.texts("summary"), [], "the messages that are set aside")

    page.click("End that now")
    until(lambda: team.demo.api("GET", "webhooks/chat")["old_secret_until"], None, "the end of the old secret")

    # With the standard backoff, the status 410 disables a webhook.
    team.demo.api("PATCH", "webhooks/chat", {"backoff": "standard"})
    status_by_path["/right"] = 410
    team.demo.api("POST", "jobs", failing_job)
    page.see("disabled", ".webhook .state")
    status_by_path["/right"] = 204
    page.click("Enable")
    page.see("healthy", ".webhook .state")

    page.confirm("Remove")
    page.see("There is no webhook.")


def others_are_offered_only_what_they_may(team: Team) -> None:
    page = team.page
    team.add_account("vera", {"*": "viewer"})
    team.add_account("otto", {"*": "viewer", "elsewhere": "operator"})
    failed_job = team.demo.api("GET", "jobs?state=FAILED&schedule=restart-service")[0]["id"]
    views = {
        "hosts": "h1",
        "hosts/h1": "Last jobs",
        f"jobs/{failed_job}": "2 failed",
        "schedules/nightly": "Past runs",
        "accounts/{name}": "Password",
    }

    for name, entries in [("vera", []), ("otto", ["Run", "Secrets"])]:
        team.log_in(name)
        guarded = [entry for entry in team.menu() if entry in ("Run", "Secrets", "Webhooks", "Ask")]
        equal(guarded, entries, f"the menu of {name}")
        for address, text in views.items():
            team.visit(address.format(name=name))
            page.see(text, "main")
            # Everybody may change their own password.
            equal(team.buttons(), ["Change"] if text == "Password" else [], f"the buttons of {name} at {address}")
            equal(page.texts(".problem"), [], f"the errors of {name} at {address}")


def the_list_has_pages(team: Team) -> None:
    page = team.page
    job = {"stage": [{"on": "h1", "exec": {"command": ["true"]}}]}
    for number in range(60):
        team.demo.api("POST", "schedules", {"name": f"report-{number:02}", "job": job})

    page.click("Schedules")
    until(lambda: len(page.texts("tbody tr")), 50, "the rows of the first page")
    page.click("Next page")
    until(lambda: len(page.texts("tbody tr")), 13, "the rows of the second page")
    page.write(search="night")
    until(lambda: [name.strip() for name in page.texts("td.name")], ["nightly"], "the schedules that were found")
    if team.width == NARROW:
        page.click("Menu")
    page.look("menu")


def check(scene: Scene, page: Page, files: Path | None) -> None:
    page.patience = 60
    for width in (WIDE, NARROW):
        with Demo(scene.program, scene.folder / f"at-{width}", HOSTS) as demo:
            team = Team(page, demo, proxy(scene, demo.port(), files) if files else demo.port(), width)
            admin_saves_the_job(team)
            admin_allows_the_help_desk(team)
            help_desk_runs_it(team)
            admin_reads_the_results(team)
            admin_reads_the_history_of_a_host(team)
            help_desk_waits_its_turn(team)
            admin_adds_a_secret_parameter(team)
            removing_the_secret_warns(team)
            editing_keeps_what_the_form_lacks(team)
            admin_sets_a_webhook(team, scene)
            others_are_offered_only_what_they_may(team)
            the_list_has_pages(team)
            page.open("about:blank")


if __name__ == "__main__":
    main(__doc__, check)

#!/usr/bin/env -S python3 -B
"""The forms of the web UI save what they show, show conflicts, claim no unverified success, and send a request once.

The check plays a colleague through the API, while a form is open in the browser.
"""
# programs: hearsay
# needs: apt:chromedriver=chromium-driver isolated
# minutes: 5

import http.server
import os
import shutil
import signal
from pathlib import Path
from typing import Any

from lib.browser import NARROW, WIDE
from lib.control_page import Page, main, proxy
from lib.demo import EXAMPLE, Demo
from lib.harness import Scene, equal, expect, proc_files, run, serve, until

HOSTS = 2
JOB = {"stage": [{"on": "h1", "exec": {"command": ["true"]}}]}

MANIFEST = """version = '1'
format = 4
settings = { word = 'one', colour = 'red' }
role = [{ name = 'node' }]
unsafe = [{ when = "settings.colour == 'red'", text = 'red is risky' }]
"""

# Records the page's changes in `sent`. With `losesResponse`, the next one reaches the server, but fails in the page.
WATCH_REQUESTS = """const original = window.originalFetch ??= window.fetch
    window.sent = []
    window.fetch = async (path, options) => {
        const isChange = options.method !== 'GET' && !path.includes('dry_run')
        if (isChange) sent.push(`${options.method} ${path}`)
        const response = await original(path, options)
        if (!isChange || !window.losesResponse) return response
        window.losesResponse = false
        throw new TypeError('lost')
    }"""

# Keeps the page from reloading its views, as if the events were still on their way.
MISS_EVENTS = "Object.defineProperty(document, 'hidden', { value: arguments[0], configurable: true })"


class Desk:
    """An admin's browser at a demo."""

    def __init__(self, scene: Scene, page: Page, demo: Demo, port: int) -> None:
        self.scene = scene
        self.page = page
        self.demo = demo
        self.port = port
        self.api = demo.api

    def log_in(self, name: str = "admin") -> None:
        self.page.log_in(self.port, WIDE, name, self.demo.password(), HOSTS)
        self.page.run(WATCH_REQUESTS)

    def visit(self, address: str) -> None:
        self.page.run("location.hash = '#/history'")
        self.page.see("History", "h1")
        self.page.run("location.hash = arguments[0]", f"#/{address}")

    def sent(self) -> Any:
        """Returns the changes that the page has sent since the last call."""
        return self.page.run("return sent.splice(0)")

    def look(self, name: str) -> None:
        for width in (NARROW, WIDE):
            self.page.resize(width)
            self.page.look(name)


def a_schedule_is_saved_with_the_times_that_it_shows(desk: Desk) -> None:
    page = desk.page
    desk.api("POST", "schedules", {"name": "report", "cron": "0 8 * * *", "zone": "UTC", "job": JOB})
    desk.visit("schedules/report/edit")
    page.write(cron="0 9 * * *")
    page.see("09:00", ".next-runs")

    page.run(MISS_EVENTS, True)
    desk.api("PATCH", "schedules/report", {"zone": "Asia/Tokyo"})
    page.click("Save")
    page.see("zone: Asia/Tokyo", ".conflict")
    page.run(MISS_EVENTS, False)
    equal(desk.sent(), [], "the requests during a conflict")
    desk.look("schedule-conflict")

    page.click("Keep my changes")
    equal((page.value("cron"), page.value("zone")), ("0 9 * * *", "Asia/Tokyo"), "the merged form")
    page.click("Save")
    page.see("0 9 * * * Asia/Tokyo", "dl")

    # An untouched form follows, and a field that both have changed needs a choice.
    page.click("Edit")
    page.find("[name=cron]")
    desk.api("PATCH", "schedules/report", {"zone": "UTC"})
    until(lambda: page.value("zone"), "UTC", "the zone of an untouched form")
    page.write(cron="0 10 * * *")
    desk.api("PATCH", "schedules/report", {"cron": "0 11 * * *"})
    page.see("cron: 0 11 * * * (you have changed it too)", ".conflict")
    page.click("Keep my changes")
    page.click("Save")
    page.see("0 10 * * * UTC", "dl")


def a_left_draft_stays_out_of_another_schedule(desk: Desk) -> None:
    page = desk.page
    desk.api("POST", "schedules", {"name": "twin", "job": JOB})
    desk.visit("schedules/twin/edit")
    page.write(**{"stage-1-code": "echo abandoned"})
    desk.visit("schedules/twin/edit")
    equal(page.value("stage-1-code"), "echo abandoned", "the resumed draft")

    desk.visit("schedules/twin")
    page.confirm("Remove this schedule")
    page.see("Schedules", "h1")
    desk.api("POST", "schedules", {"name": "twin", "job": JOB})
    desk.visit("schedules/twin/edit")
    equal(page.value("stage-1-code"), "true", "the command of the new schedule")


def an_empty_field_keeps_a_hidden_value(desk: Desk) -> None:
    page = desk.page
    variables = {"KEPT": "one", "NEW": "two", "OLD": "three"}
    action = {"shell": "echo $KEPT-$NEW-$OLD-${#PIN}", "env": variables, "secret_env": {"PIN": "{{pin}}"}}
    job = {"parameters": {"pin": {"default": "12345678", "secret": True}}, "stage": [{"on": "h1", "exec": action}]}
    desk.api("POST", "schedules", {"name": "words", "job": job})

    desk.visit("schedules/words/edit")
    typed_and_erased = "x\ue003"
    page.write(**{"parameter-1-default": typed_and_erased, "stage-1-variable-1-value": typed_and_erased})
    page.write(**{"stage-1-variable-2-value": "other"})
    page.click(None, "[aria-label='Remove variable OLD']")
    desk.look("variables")
    page.click("Save")
    page.see("Run now")
    expect("one-other--8" in desk.demo.run("schedule", "run", "words"), "the run has the kept values")


def labels_of_a_colleague_stay(desk: Desk) -> None:
    page = desk.page
    desk.api("PATCH", "hosts/h2", {"merge": {"old": "1", "rack": "7"}})
    desk.visit("hosts/h2")
    page.click("Edit")
    page.write(labels="rack=8")
    desk.api("PATCH", "hosts/h2", {"merge": {"env": "prod"}})
    page.click("Save")
    page.see("env: prod", ".conflict")
    desk.look("labels-conflict")

    page.click("Keep my changes")
    page.click("Save")
    until(lambda: desk.api("GET", "hosts/h2")["labels"], {"env": "prod", "rack": "8"}, "the labels")


def a_secret_gets_no_rights_back(desk: Desk) -> None:
    page = desk.page
    desk.api("PUT", "secrets/payroll", {"value": "first-value", "clusters": ["*"]})
    desk.visit("secrets")
    page.click(None, "[aria-label='Change payroll']")
    page.write(value="second-value")
    desk.api("PUT", "secrets/payroll", {"value": "first-value", "clusters": ["demo"]})
    page.click("Save")
    page.see("clusters: demo", ".conflict")
    desk.look("secret-conflict")

    page.click("Keep my changes")
    desk.demo.run("secret", "rm", "payroll")
    page.click("Save")
    page.see("Somebody has removed the secret payroll.")
    equal((desk.sent(), page.text(".good")), ([], ""), "the requests and the success")


def a_webhook_shows_a_conflict(desk: Desk) -> None:
    page = desk.page
    desk.api("POST", "webhooks", {"name": "chat", "url": f"http://127.0.0.1:{desk.port}/", "events": ["host.lost"]})
    desk.visit("webhooks")
    page.click("Edit")
    page.click(None, "[value='host.returned']")
    desk.api("PATCH", "webhooks/chat", {"events": ["backup.succeeded"]})
    page.click("Save")
    page.see("events: backup.succeeded (you have changed it too)", ".conflict")
    desk.look("webhook-conflict")

    page.click("Discard my changes")
    page.click("Save")
    page.see("backup.succeeded", ".webhook")
    desk.demo.run("webhook", "rm", "chat")


def a_webhook_that_loses_messages_is_failing(desk: Desk) -> None:
    page = desk.page
    statuses = [500]

    class Receiver(http.server.BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            self.rfile.read(int(self.headers["Content-Length"]))
            self.send_response(statuses[-1])
            self.end_headers()

    desk.visit("webhooks")
    page.click("New webhook")
    page.write(name="alerts", url=f"http://127.0.0.1:{serve(desk.scene, Receiver)}/")
    page.click("Save")
    page.click("Test")
    page.see("failing", ".webhook .state")

    statuses.append(204)
    page.click("Test")
    page.see("The test message was delivered.")
    page.see("healthy", ".webhook .state")

    failing_job = {"stage": [{"on": "h1", "exec": {"command": ["false"]}}]}
    statuses.append(400)
    desk.api("POST", "jobs", failing_job)
    page.see("1 message set aside")
    equal((page.text(".webhook .state").strip(), page.text(".good")), ("failing", ""), "the state and the success")

    statuses.append(500)
    desk.api("POST", "jobs", failing_job)
    page.see("Waiting\n1 message", ".webhook dl")
    desk.look("failing-webhook")
    page.click("Overview")
    page.see("Webhook alerts", ".attention")
    desk.demo.run("webhook", "rm", "alerts")


def a_name_in_braces_is_a_parameter_or_escaped(desk: Desk) -> None:
    page = desk.page
    desk.visit("new-schedule")
    page.write(name="braces", **{"stage-1-on": "h1", "stage-1-code": "echo {{svc}}"})
    page.click("Save")
    page.see("svc", ".problem")
    desk.look("undeclared")

    page.write(**{"stage-1-code": "echo {{{{svc}}"})
    page.click("Save")
    page.confirm("Run now")
    until(lambda: page.text(".log pre").strip(), "{{svc}}", "the output")


def a_new_password_needs_the_present_one_and_a_repetition(desk: Desk) -> None:
    page = desk.page
    present = desk.demo.password()
    desk.api("POST", "accounts", {"name": "pat", "password": present, "roles": {"demo": "viewer"}})
    desk.log_in("pat")
    desk.visit("accounts/pat")
    for old, repeated, refusal in [(present, "misspelt", "differ"), ("guessed", "second-password", "is wrong")]:
        page.write(old=old, new="second-password", repeated=repeated)
        page.click("Change")
        page.see(refusal, ".problem")
    desk.look("password")

    page.write(old=present)
    page.click("Change")
    page.see("Your password is changed.")
    page.log_in(desk.port, WIDE, "pat", "second-password", HOSTS)


def a_restore_holds_accounts_and_tokens_until_they_are_confirmed(desk: Desk) -> None:
    page = desk.page
    demo = desk.demo
    desk.api("POST", "accounts", {"name": "olga", "password": demo.password(), "roles": {"demo": "operator"}})
    desk.api("POST", "tokens", {"valid": "1d", "name": "deploy"})
    data = demo.folder / "demo/server"
    demo.run("server", "backup", demo.folder / "backup.tar.gz", "--data", data)

    server = demo.pid("server")
    os.kill(server, signal.SIGKILL)
    until(lambda: dict(proc_files("cmdline")).get(server, ""), "", "the server's process")
    shutil.rmtree(data)
    demo.run("server", "restore", demo.folder / "backup.tar.gz", "--data", data)
    demo.up()

    desk.log_in()
    page.see("Confirm or remove each.", ".attention")
    page.click("1 token")
    page.see("held")
    desk.look("held")
    page.confirm(None, "[aria-label='Confirm olga']")
    page.confirm(None, "[aria-label^='Confirm token']")
    until(lambda: [it["name"] for it in desk.api("GET", "tokens") if it["held"]], [], "the held tokens")
    equal(next(it["held"] for it in desk.api("GET", "accounts") if it["name"] == "olga"), False, "olga is held")


def a_double_click_is_one_request(desk: Desk) -> None:
    page = desk.page
    desk.api("POST", "schedules", {"name": "yearly", "cron": "@yearly", "zone": "UTC", "job": JOB})

    # Without a pause the response is still on its way. After one, another button may have taken the place.
    for number, pause in enumerate([0, 0.5]):
        desk.visit("accounts")
        page.click("Add an account")
        page.write(name=f"twice-{number}", password=desk.demo.password())
        until(lambda: page.value("cluster"), "demo", "the proposed cluster")
        page.double_click("Add", pause)
        page.see(f"twice-{number}", "tbody")
        page.double_click("Make it", pause)
        page.see("It is shown only now.")
        equal(page.texts(".problem"), [], "the errors")

        desk.visit("add")
        until(lambda: page.value("cluster"), "demo", "the proposed cluster")
        page.double_click("Make a token", pause)
        page.see("On the new host")
        equal(desk.sent(), ["POST api/accounts", "POST api/tokens", "POST api/join-tokens"], "the requests")

    desk.visit("schedules/yearly")
    page.double_click("Pause", 0.5)
    page.see("paused", "dl")
    equal(desk.sent(), ["POST api/schedules/yearly/pause"], "the requests")


def a_lost_response_is_no_success_and_no_second_job(desk: Desk) -> None:
    page = desk.page
    desk.visit("hosts/h1")
    page.write(command="echo only once")
    page.run("window.losesResponse = true")
    page.click("Run", "form button")
    page.see("It is unknown whether this was done.", ".problem")
    page.click("Run", "form button")
    page.see("1 succeeded")
    equal([job["name"] for job in desk.api("GET", "jobs")].count("echo only once"), 1, "the number of jobs")


def losing_a_role_needs_a_confirmation(desk: Desk) -> None:
    page = desk.page
    desk.api("POST", "accounts", {"name": "ada", "password": desk.demo.password(), "roles": {"*": "admin"}})
    desk.log_in("ada")
    desk.visit("accounts/ada")
    until(lambda: page.value("cluster"), "demo", "the proposed cluster")
    page.write(cluster="*")
    for control in ["Give this role", "Remove"]:
        expect("You lose your own role admin in all clusters." in page.decline(control), "the question names the loss")
    expect("you lose all access" in page.decline("Remove this account"), "the question names the loss")
    equal(desk.sent(), [], "the requests")
    desk.look("account")

    page.confirm("Give this role")
    page.see("viewer in all clusters")


def no_form_chooses_among_clusters(desk: Desk) -> None:
    page = desk.page
    desk.api("POST", "hosts/h2/move", {"cluster": "web"})
    for address, opener, field in [
        ("add", None, "cluster"),
        ("accounts/admin", None, "cluster"),
        ("accounts", "Add an account", "cluster"),
        ("secrets", "New secret", "clusters"),
    ]:
        desk.visit(address)
        if opener:
            page.click(opener)
        page.find("#clusters option[value=web]")
        equal(page.value(field), "", f"the cluster at {address}")
    desk.api("POST", "hosts/h2/move", {"cluster": "demo"})

    desk.visit("patches")
    page.click("New patch")
    page.find("[name=soak]")
    equal(page.value("on"), "", "the hosts of a patch")


def add_service(desk: Desk, name: str, keys: str = "") -> None:
    """Adds a service on h1, which is unhealthy while its setting `word` is `bad`."""
    stack = desk.demo.folder / name
    (stack / "node/templates").mkdir(parents=True)
    (stack / "client").mkdir()
    (stack / "stack.toml").write_text(f"name = '{name}'\n{keys}\n{MANIFEST}")
    (stack / "client/env.j2").write_text("WORD={{ settings.word }}\n")
    (stack / "node/templates/words.j2").write_text("{{ settings.word }} {{ settings.colour }}\n")
    (stack / "node/run.sh").write_text("exec sleep 3600\n")
    (stack / "node/check.sh").write_text('! grep bad "$HEARSAY_CONFIG/words"\n')
    desk.demo.run("stack", "add", stack)
    desk.demo.run("service", "add", name, "--stack", name, "--on", "h1", "--soak", "0s")

    desk.visit(f"services/demo/{name}")
    desk.page.click(None, "summary")
    desk.page.write(soak="0s", ready="2s")


def a_service_form_shows_what_is_in_effect(desk: Desk) -> None:
    page = desk.page
    add_service(desk, "talker")
    page.write(word="bad")
    page.click("Preview")
    page.click("Apply")
    page.see("rolled back")
    until(lambda: page.value("word"), "one", "the word after a rollback")

    page.write(word="typed")
    desk.demo.run("service", "set", "talker", "colour=blue", "--soak", "0s")
    page.see("colour: blue", ".conflict")
    equal(page.value("word"), "typed", "what was being typed")
    desk.look("service-conflict")
    page.click("Keep my changes")
    page.click("Preview")
    page.see("+typed blue", ".preview")
    page.click("Apply")
    page.see("Revert to 3")

    failed = next(it for it in desk.api("GET", "services/demo/talker/history") if it["state"] == "ROLLED_BACK")
    desk.visit(f"jobs/{failed['id']}")
    page.see("1 failed")
    equal(page.control("Retry"), None, "the button of a service's job")
    desk.demo.run("service", "rm", "talker")


def a_service_gets_a_named_secret(desk: Desk) -> None:
    page = desk.page
    desk.api("PUT", "secrets/api-key", {"value": "value-of-the-key", "clusters": ["demo"]})
    add_service(desk, "keeper")
    page.click("Add a secret")
    page.write(**{"secret-1-variable": "KEY"})
    page.click("api-key", "[name=secret-1-name] option")
    page.click("Preview")
    page.see("api-key", ".preview")
    desk.look("service-secret")
    page.click("Apply")
    page.see("Revert to 1")
    equal(desk.api("GET", "services/demo/keeper/settings")["secrets"], {"KEY": "api-key"}, "the secrets")
    until(lambda: page.value("secret-1-name"), "api-key", "the secret in the form")

    page.click(None, "[aria-label='Remove variable KEY']")
    page.click("Preview")
    page.click("Apply")
    page.see("Revert to 2")
    equal(desk.api("GET", "services/demo/keeper/settings")["secrets"], {}, "the secrets")
    desk.demo.run("service", "rm", "keeper")


def old_data_and_its_loss_need_a_choice(desk: Desk) -> None:
    page = desk.page
    add_service(desk, "heir")
    storage = desk.demo.folder / "demo/h1/services/heir/node/storage"
    (storage / "rows").write_text("precious\n")
    desk.demo.run("service", "rm", "heir")

    for choice, result in [("Refuse", 'use it with "Old data: keep"'), ("Keep", "1 healthy")]:
        desk.visit("services/new")
        page.click(None, "option[value=heir]")
        page.click(None, "summary")
        page.write(name="heir", soak="0s", **{"role-node": "h1"})
        page.click(choice, "[name=old_data] option")
        page.click("Preview")
        desk.look("new-service")
        page.click("Install and start")
        page.see(result)
    equal((storage / "rows").read_text(), "precious\n", "the kept data")

    page.confirm("Stop")
    page.see("1 stopped")
    shutil.rmtree(storage)
    page.click(None, "summary")
    page.write(soak="0s")
    page.click(None, "[name=force]")
    page.click("Start")
    page.see('"Accept a loss"', ".cause")
    desk.look("refused-loss")

    page.click(None, "[name=force]")
    page.click(None, "[name=accept_loss]")
    page.confirm("Start")
    page.see("1 healthy")
    equal(page.texts("details input:checked"), [], "the options after their operation")
    desk.demo.run("service", "rm", "heir")


def a_service_shows_its_risks_and_how_to_reach_it(desk: Desk) -> None:
    page = desk.page
    add_service(desk, "vault", "password = 'PASSWORD'")
    page.see("Unsafe: red is risky")
    password = desk.demo.run("service", "password", "vault").strip()
    expect(password not in page.text(), "the password is hidden at first")
    page.click("Show the password")
    page.see(password, "pre")
    page.click("Show the settings for clients")
    page.see("WORD=one", "pre")
    desk.look("unsafe-service")

    page.click("Overview")
    page.see("red is risky", ".attention")
    desk.demo.run("service", "rm", "vault")


def an_update_starts_on_the_hosts_of_its_preview(desk: Desk) -> None:
    page = desk.page
    archive = desk.demo.folder / "web.tar.gz"
    run(EXAMPLE / "pack.sh", "1", archive, "")
    desk.api("PATCH", "hosts/h1", {"merge": {"role": "web"}})
    desk.visit("updates/new")
    page.write(name="web", version="1", artifact=archive, on="role=web", soak="0s")
    page.click("Preview")
    page.see("web 1 on 1 host")

    desk.api("PATCH", "hosts/h2", {"merge": {"role": "web"}})
    page.click("Start")
    page.see("the preview was out of date")
    page.see("web 1 on 2 hosts")
    equal(desk.api("GET", "updates"), [], "the updates")
    desk.look("outdated-preview")
    page.click("Start")
    page.see("The new version was installed on 2 hosts.")

    page.click("Next version")
    until(lambda: page.value("on"), "role=web", "the hosts of the next version")


def errors_name_the_controls_of_the_page(desk: Desk) -> None:
    page = desk.page
    desk.api("POST", "schedules", {"name": "taken", "job": JOB})
    desk.visit("new-schedule")
    page.write(name="taken", **{"stage-1-on": "h1", "stage-1-code": "true"})
    page.click("Save")
    page.see("choose another name, or edit that one", ".problem")

    page.write(name="timed")
    page.click("Add a parameter")
    page.write(**{"parameter-1-name": "word", "stage-1-code": "echo {{word}}"})
    page.click(None, "[name=timed]")
    page.click("Nightly")
    page.click("Save")
    page.see("nobody to ask: enter a value for it", ".problem")
    page.click("Cancel")

    for text, shown in [
        ("out with --skip-absent (`skip_absent`)", 'out with "Skip hosts that are not connected"'),
        ("`hearsay service start q --force`, or use --force", '`hearsay service start q --force`, or use "Force"'),
        ("docker rm --force failed", "docker rm --force failed"),
    ]:
        equal(page.run("return import('./flags.js').then(it => it.explain(arguments[0]))", text), shown, "the text")


STORIES = [
    a_schedule_is_saved_with_the_times_that_it_shows,
    a_left_draft_stays_out_of_another_schedule,
    an_empty_field_keeps_a_hidden_value,
    labels_of_a_colleague_stay,
    a_secret_gets_no_rights_back,
    a_webhook_shows_a_conflict,
    a_webhook_that_loses_messages_is_failing,
    a_name_in_braces_is_a_parameter_or_escaped,
    a_new_password_needs_the_present_one_and_a_repetition,
    a_restore_holds_accounts_and_tokens_until_they_are_confirmed,
    a_double_click_is_one_request,
    a_lost_response_is_no_success_and_no_second_job,
    losing_a_role_needs_a_confirmation,
    no_form_chooses_among_clusters,
    a_service_form_shows_what_is_in_effect,
    a_service_gets_a_named_secret,
    old_data_and_its_loss_need_a_choice,
    a_service_shows_its_risks_and_how_to_reach_it,
    an_update_starts_on_the_hosts_of_its_preview,
    errors_name_the_controls_of_the_page,
]


def check(scene: Scene, page: Page, files: Path | None) -> None:
    page.patience = 60
    demo = scene.enter_context(Demo(scene.program, scene.folder, HOSTS))
    desk = Desk(scene, page, demo, proxy(scene, demo.port(), files) if files else demo.port())
    for story in STORIES:
        desk.log_in()
        story(desk)


if __name__ == "__main__":
    main(__doc__, check)

#!/usr/bin/env -S python3 -B
"""A client that openapi-python-client generates from the OpenAPI document passes mypy, and works on a demo."""
# programs: hearsay
# needs: pip:openapi-python-client,mypy isolated
# minutes: 2

import json
import sys
import tomllib

from lib.demo import Demo
from lib.harness import Scene, equal, expect, main, run

# The generator knows no type for these responses, and would leave them out.
SETTINGS = {
    "content_type_overrides": {"application/x-ndjson": "text/plain", "application/x-tar": "application/octet-stream"},
    "post_hooks": [],
}

PROGRAM = """
import sys

from hearsay_client import AuthenticatedClient, models
from hearsay_client.api.default import get_api_hosts_name, patch_api_webhooks_name, post_api_jobs, post_api_webhooks

client = AuthenticatedClient(base_url=sys.argv[1], token=sys.argv[2])

new = models.NewWebhook(name="typed", url="http://127.0.0.1:1/", events=[models.WebhookEventsItem.HOST_RETURNED])
webhook = post_api_webhooks.sync(client=client, body=new)
assert isinstance(webhook, models.Webhook), webhook

settings = models.WebhookSettings(backoff=models.WebhookBackoff.STANDARD)
assert isinstance(patch_api_webhooks_name.sync("typed", client=client, body=settings), models.Webhook)

stage = models.NewStage(on="h1", exec_=models.Exec(command=["true"]))
job = post_api_jobs.sync(client=client, body=models.NewJob(stage=[stage]))
assert isinstance(job, models.JobWithStages), job

host = get_api_hosts_name.sync("h1", client=client)
assert isinstance(host, models.Host) and host.facts is not None, host
print(job.id, job.stages[0].action["exec"]["command"], "kernel" in host.facts)
"""


def generated(scene: Scene) -> None:
    """Every route is generated. A program that adds a webhook and a job has the right types, and runs."""
    demo = scene.enter_context(Demo(scene.program, scene.folder, 1))
    document = scene.folder / "openapi.json"
    document.write_text(json.dumps(demo.api("GET", "openapi.json")))
    settings = scene.folder / "settings.json"
    settings.write_text(json.dumps(SETTINGS))

    flags = ["--path", document, "--config", settings, "--output-path", scene.folder / "hearsay_client"]
    run("openapi-python-client", "generate", *flags, "--meta", "none", "--fail-on-warning", seconds=600)

    (scene.folder / "right.py").write_text(PROGRAM)
    (scene.folder / "wrong.py").write_text(PROGRAM.replace(', url="http://127.0.0.1:1/"', ""))
    mypy = ["env", "-C", scene.folder, "mypy", "--strict", "--follow-imports", "silent"]
    run(*mypy, "right.py", seconds=600)
    errors = run(*mypy, "wrong.py", code=1, seconds=600)
    expect('Missing positional argument "url"' in errors, errors)

    token = tomllib.loads(demo.login.read_text())["token"]
    printed = run(sys.executable, scene.folder / "right.py", f"http://127.0.0.1:{demo.port()}", token)
    equal(printed, "1 ['true'] True\n", "the program's output")

    webhook = demo.api("GET", "webhooks/typed")
    equal((webhook["events"], webhook["backoff"]), (["host.returned"], "standard"), "the webhook")


main(generated)

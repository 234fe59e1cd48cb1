#!/usr/bin/env -S python3 -B
"""Gives /api/openapi.json to schemathesis and /metrics to promtool, on a module with devices."""
# programs: hearsay-home
# needs: pip:schemathesis deb:promtool=prometheus isolated
# minutes: 2

import subprocess

from home.scene import POWER, RELAY, Module, Plug
from lib.harness import Scene, equal, expect, main, run

CHECKS = "not_a_server_error,status_code_conformance,content_type_conformance,response_schema_conformance"

# Without these values nearly every request would end in 404.
PARAMETERS = f"""
[parameters]
"query.device" = "plug"
"query.point" = "{POWER}"

[[operations]]
include-path-regex = "^/api/devices/"
include-method = ["GET", "PATCH"]
parameters = {{ "path.device" = "plug" }}

[[operations]]
include-path-regex = "^/api/commands/"
include-method = "GET"
parameters = {{ "path.id" = "example" }}
"""


def furnished(scene: Scene) -> Module:
    """Returns a module with the demo's devices, a plug with readings, a command, rules, a scene and a guest."""
    module = Module(scene, "--demo")
    Plug(module).works()
    order = {"device": "plug", "point": RELAY, "value": True}
    module.call("PUT", "/api/commands/example", order, 201)
    when = {"device": "plug", "point": POWER, "above": 100}
    module.call("PUT", "/api/rules/example", {"when": when, "then": order}, 201)
    module.call("PUT", "/api/place", {"zone": "Europe/Berlin", "latitude": 52.5, "longitude": 13.4})
    module.call("PUT", "/api/scenes/example", {"set": [order]}, 201)
    kept = {"when": {"after": "00:00"}, "then": [{"scene": "example"}, order], "keep": True}
    module.call("PUT", "/api/rules/kept", kept, 201)
    module.call("PUT", "/api/rules/timed", {"when": {"at": "sunset"}, "if": [when], "then": order}, 201)
    module.add_key("example", "guest", devices=["plug"])
    return module


def fuzz(module: Module, key: str, settings: str, examples: int) -> None:
    (module.scene.folder / "schemathesis.toml").write_text(settings)
    command = ["schemathesis", "run", f"{module.urls['http']}/api/openapi.json", "-H", f"authorization: Bearer {key}"]
    # The stream never ends, and a module lacks the operator's routes.
    flags = ["--exclude-path-regex", "^/(api/(stream|homes|regions)|ready)", "--max-examples", str(examples)]
    flags += ["--checks", CHECKS]
    phases = ["--phases", "examples,coverage,fuzzing"]
    done = subprocess.run([*command, *flags, *phases], cwd=module.scene.folder, capture_output=True, text=True)
    expect(done.returncode == 0, f"schemathesis failed:\n{done.stdout[-8000:]}{done.stderr[-2000:]}")
    module.call("GET", "/api/session", key=key)
    Plug(module, "afterwards").works()


def owner(scene: Scene) -> None:
    """an owner's requests about existing devices get the documented responses"""
    module = furnished(scene)
    fuzz(module, module.key, PARAMETERS, 30)


def guest(scene: Scene) -> None:
    """so do a guest's requests about anything"""
    module = furnished(scene)
    fuzz(module, module.add_key("visitor", "guest", devices=["plug"]), "", 10)


def metrics(scene: Scene) -> None:
    """promtool accepts /metrics, which needs no key, counts readings and names no device"""
    module = Module(scene)
    Plug(module).works()
    text = module.call("GET", "/metrics", key="none")
    (file := scene.folder / "metrics").write_text(text)
    run("sh", "-c", 'promtool check metrics <"$0"', file)
    equal(module.metric("readings_total"), module.query("SELECT count(*) FROM readings"), "readings")
    expect("plug" not in text, "/metrics names a device")


if __name__ == "__main__":
    main(owner, guest, metrics)

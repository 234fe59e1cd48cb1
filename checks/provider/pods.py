"""The parts of kubernetes.py. They run in the node's container, and share one cluster."""

import json
import os
import re
import ssl
import sys
import time
import traceback
from pathlib import Path
from typing import Any

from home.scene import POWER, Module
from lib.harness import Scene, equal, expect, free_port, is_listening, run, run_checks, until
from provider import node
from provider.engines import Engine, Nats, Postgres, Valkey
from provider.traffic import PLUGS, Traffic

ROLES = ["collector", "commander", "gateway", "registry", "telemetry"]
OURS = "--selector=app=hearsay-home"
METRICS = 7493


def follow_guide(title: str, folder: Path = Path("/n"), **variables: str) -> str:
    """Runs the commands below a heading, except the build that the runner has done. Returns their last line."""
    section = (node.REPOSITORY / "docs/home/kubernetes.md").read_text().split(f"\n## {title}\n")[1].split("\n## ")[0]
    [commands] = re.findall(r"```sh\n(?:cargo build [^\n]*)?(.*?)```", section, re.DOTALL)
    return run("env", "-C", folder, "bash", "-euco", "pipefail", commands, env=variables, seconds=900).splitlines()[-1]


class Remote(Module):
    """A Service or a pod."""

    def __init__(self, host: str, port: int, key: str = "", trust: ssl.SSLContext | None = None) -> None:
        self.place, self.key, self.trust = (host, port), key, trust

    def address(self) -> tuple[str, int]:
        return self.place


def service_address(name: str) -> str:
    return run("kubectl", "get", "service", name, "-o", "jsonpath={.spec.clusterIP}")


def conditions(pod: Any) -> dict[str, Any]:
    return {it["type"]: it for it in pod["status"].get("conditions", [])}


def settled() -> list[Any]:
    """Awaits two ready pods of each role, and the end of all others."""
    deadline = time.monotonic() + 180
    while True:
        pods = node.objects("pods", OURS)
        ready = [it["metadata"] for it in pods if conditions(it).get("Ready", {}).get("status") == "True"]
        roles = [it["labels"]["role"] for it in ready if "deletionTimestamp" not in it]
        if roles == sorted(ROLES * 2) and len(pods) == len(roles):
            return pods
        expect(time.monotonic() < deadline, f"of {len(pods)} pods, these are ready: {roles}")
        time.sleep(2)


def expose(engine: Engine, name: str, port: int) -> None:
    """Restarts an engine on all addresses of the node, behind the name and port that the guide uses."""
    engine.end()
    engine.command = [str(word).replace("127.0.0.1", "0.0.0.0") for word in engine.command]
    engine.start()
    node.publish(name, port, engine.port)


class Provider:
    """The engines, the pods that the guide deploys, and a module with plugs."""

    def __init__(self, scene: Scene) -> None:
        self.scene = scene
        self.start_engines()
        follow_guide("Create the Secrets")
        key = follow_guide("Deploy")
        pem = run("kubectl", "exec", "deploy/hearsay-home-gateway", "--", "cat", "/data/certificate.pem")
        trust = ssl.create_default_context(cadata=pem)
        trust.check_hostname = False
        self.operator = Remote(service_address("hearsay-home"), 7490, key, trust)
        with open("/etc/hosts", "a") as hosts:
            print(service_address("hearsay-home-uplink"), "homes.example.com", file=hosts)
        module = Module(scene, "--provider", self.operator.call("POST", "/api/homes", {"name": "smith"}, 201)["token"])
        self.home = Remote(*self.operator.address(), module.key, trust)
        self.traffic = Traffic(self.home, module)
        self.recovers()

    def start_engines(self) -> None:
        self.postgres, self.nats, self.valkey = Postgres(self.scene), Nats(self.scene), Valkey(self.scene)
        run("psql", self.postgres.url, "-cCREATE USER home PASSWORD 'PASSWORD'", "-cCREATE DATABASE home OWNER home")
        with (self.postgres.folder / "pg_hba.conf").open("a") as rules:
            print(f"host home home {node.PODS} password", file=rules)
        self.valkey.command += ["--protected-mode", "no"]
        expose(self.postgres, "db", 5432)
        expose(self.nats, "bus", 4222)
        expose(self.valkey, "cache", 6379)
        self.offsite_port = free_port()
        url = f"http://{node.ADDRESS}:{self.offsite_port}"
        remote = f"RCLONE_CONFIG_OFFSITE_TYPE=webdav\nRCLONE_CONFIG_OFFSITE_URL={url}"
        node.write("/n/backup.env", f"REMOTE=offsite:backups\n{remote}\n")

    def recovers(self) -> None:
        """Awaits health and a new reading, and commands a plug."""
        until(lambda: self.home.request("GET", "/health")[0], 200, "the status of /health", 90)
        self.traffic.plug.report(power := int(time.time()))
        until(lambda: self.home.value("plug", POWER), power, "the power at the provider", 90)
        until(lambda: power in self.home.history("plug", POWER), True, "the reading is in the history", 90)
        until(lambda: len(self.home.get("/api/devices")["devices"]), PLUGS, "the devices at the provider")
        self.traffic.commands()


def ports(provider: Provider) -> None:
    """each pod knows all others, and has /metrics only on a port that no Service publishes"""
    equal(provider.operator.request("GET", "/metrics")[0], 404, "the status of the public /metrics")
    published = {port["targetPort"] for it in node.objects("services") for port in it["spec"]["ports"]}
    equal(published & {METRICS, "metrics"}, set(), "published ports for metrics")
    for pod in settled():
        private = Remote(pod["status"]["podIP"], METRICS, provider.operator.key)
        equal(private.get("/health")["roles"], [pod["metadata"]["labels"]["role"]], "the roles of a pod")
        equal([private.metric(f'replicas{{role="{role}"}}') for role in ROLES], [2] * 5, "the replicas that it knows")
        private.call("GET", "/api/homes", status=404)


def restarts(provider: Provider) -> None:
    """three rolling restarts and an upgrade fail no request and no command, and each process exits with 0"""
    columns = 'jsonpath={.metadata.name} {.status.containerStatuses[0].state.terminated.exitCode}{"\\n"}'
    names = {pod["metadata"]["name"] for pod in settled()}
    watch = provider.scene.background("exits", "kubectl", "get", "pods", OURS, "--watch", "-o", columns)
    with provider.traffic.flowing():
        for _ in range(3):
            follow_guide("Restart")
        equal(follow_guide("Deploy", IMAGE=os.environ["NEXT_IMAGE"]), provider.operator.key, "the operator's key")
        pods = settled()
    watch.kill()
    equal({pod["spec"]["containers"][0]["image"] for pod in pods}, {os.environ["NEXT_IMAGE"]}, "the images")
    exits = set(re.findall(r"^(\S+) (\d+)$", watch.log.read_text(), re.MULTILINE))
    equal([it for it in exits if it[1] != "0"], [], "processes that failed or were killed")
    equal(len(exits), 4 * len(names), "the number of pods that ended")


def evict(pod: Any, code: int = 0) -> str:
    name = pod["metadata"]["name"]
    file = node.write("/n/eviction.json", {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}})
    path = f"/api/v1/namespaces/{node.NAMESPACE}/pods/{name}/eviction"
    return run("kubectl", "create", "--raw", path, "-f", file, code=code)


def budgets(provider: Provider) -> None:
    """the API server evicts one pod of each role and refuses the other, which serves alone"""
    pods = settled()
    run("kubectl", "wait", "poddisruptionbudgets", "--all", "--for=jsonpath={.status.disruptionsAllowed}=1")
    with provider.traffic.flowing():
        # No replacement can start, so the refusals do not depend on timing.
        run("kubectl", "cordon", "node")
        for pod in pods[::2]:
            evict(pod)
        run("kubectl", "wait", "--for=delete", "--timeout=100s", *(f"pod/{it['metadata']['name']}" for it in pods[::2]))
        for pod in pods[1::2]:
            expect("disruption budget" in (refusal := evict(pod, code=1)), refusal)
        run("kubectl", "uncordon", "node")
        settled()


def readiness() -> dict[str, object]:
    """Returns the time since which each pod has been ready."""
    return {pod["metadata"]["name"]: conditions(pod)["Ready"]["lastTransitionTime"] for pod in settled()}


def outlast(probe: str) -> None:
    """Waits until a probe that fails from now on would have had its effect."""
    settings = settled()[0]["spec"]["containers"][0][probe]
    time.sleep(settings["periodSeconds"] * (settings["failureThreshold"] + 1))


def engines(provider: Provider) -> None:
    """without Valkey, history, keys and the page work, and /health names the cache; no probe follows an engine"""
    traffic, before = provider.traffic, readiness()
    with traffic.flowing(traffic.page, traffic.history, traffic.keys):
        provider.valkey.kill()
        outlast("livenessProbe")
        expect("the cache" in (health := json.dumps(provider.home.call("GET", "/health", status=503))), health)
        provider.home.switch("plug", True, 503)
        equal(readiness(), before, "the readiness of the pods")
        run("kubectl", "delete", "pod", next(name for name in before if "commander" in name))
        before = readiness()
    provider.nats.kill()
    provider.postgres.end()
    outlast("readinessProbe")
    traffic.page()
    for engine in provider.postgres, provider.nats, provider.valkey:
        engine.start()
    provider.recovers()
    equal(readiness(), before, "the readiness of the pods")


def backup(provider: Provider) -> None:
    """the CronJob's pod sends a dump that PostgreSQL restores"""
    (folder := provider.scene.folder / "offsite").mkdir()
    port = provider.offsite_port
    server = provider.scene.background("rclone", "rclone", "serve", "webdav", folder, f"--addr=:{port}")
    server.wait_for(lambda: is_listening(port), "rclone")
    dump = folder / follow_guide("Back up").removeprefix("offsite:") / "database.dump"
    run("pg_restore", "--exit-on-error", "--dbname", provider.postgres.url, dump)
    equal(run("psql", provider.postgres.url, "-Atc", "SELECT name FROM home_homes"), "smith\n", "the restored homes")


def key(provider: Provider) -> None:
    """the operator's key is replaced at both gateways, and no request of a home fails"""
    operator = provider.operator
    with provider.traffic.flowing():
        old, operator.key = operator.key, follow_guide("Replace the operator's key")
    for pod in node.objects("pods", f"{OURS},role=gateway"):
        gateway = Remote(pod["status"]["podIP"], 7490, operator.key, operator.trust)
        gateway.get("/api/homes")
        gateway.call("GET", "/api/homes", status=401, key=old)


PARTS = {part.__name__: part for part in (ports, restarts, budgets, engines, backup, key)}


def passes(provider: Provider, name: str) -> bool:
    start = time.monotonic()
    try:
        PARTS[name](provider)
    except Exception:
        print(f"FAILED {name}\n{traceback.format_exc()}", end="")
        return False
    print(f"ok {name}: {PARTS[name].__doc__} ({time.monotonic() - start:.0f} s)")
    return True


def guide(scene: Scene) -> None:
    """the pods serve a home"""
    node.start_cluster(scene, os.environ["REGISTRY"])
    with node.reporting_pods():
        provider = Provider(scene)
        equal([name for name in sys.argv[2:] or PARTS if not passes(provider, name)], [], "failed parts")


if __name__ == "__main__":
    run_checks(Path(sys.argv[1]), [guide])

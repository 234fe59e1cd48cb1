#!/usr/bin/env python3
"""home/deploy/kubernetes.yaml on a real API server, and its containers in Docker. No pods are run."""
# programs: hearsay-home
# needs: docker deb:initdb=postgresql deb:nats-server deb:influxd=influxdb conda:valkey-server apt:openssl
# needs: conda:kubernetes-server,kubernetes-client,etcd
# minutes: 2

import contextlib
import http.client
import ipaddress
import json
import os
import re
import secrets
import socket
import ssl
import subprocess
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from home.scene import Module
from lib.harness import Scene, equal, expect, free_port, is_listening, main, relay, run, until
from provider.engines import Engine, Nats, Postgres, Valkey

DEPLOY = Path(__file__).resolve().parents[2] / "home/deploy"
MANIFESTS = DEPLOY / "kubernetes.yaml"
ROLES = ["collector", "commander", "gateway", "registry", "telemetry"]
NAME = os.environ["CHECK_LABEL"]


def succeeds(*command: object) -> bool:
    return subprocess.run([str(word) for word in command], capture_output=True, timeout=120).returncode == 0


def start_api_server(scene: Scene) -> list[str]:
    """Returns the command of a client."""
    etcd, peer = (f"http://127.0.0.1:{free_port()}" for _ in range(2))
    scene.spawn(
        "etcd",
        *f"etcd --data-dir etcd --unsafe-no-fsync --listen-client-urls {etcd} --advertise-client-urls {etcd}".split(),
        *f"--listen-peer-urls {peer} --initial-advertise-peer-urls {peer} --initial-cluster default={peer}".split(),
    )
    port, token = free_port(), secrets.token_hex()
    (scene.folder / "tokens.csv").write_text(f"{token},admin,1,system:masters\n")
    run("openssl", "genrsa", "-out", scene.folder / "key.pem", 2048)
    command = f"""kube-apiserver --etcd-servers {etcd} --bind-address 127.0.0.1 --advertise-address 127.0.0.1
        --secure-port {port} --endpoint-reconciler-type none --cert-dir certs --token-auth-file tokens.csv
        --service-cluster-ip-range 127.9.0.0/24 --service-account-key-file key.pem
        --service-account-signing-key-file key.pem --service-account-issuer test"""
    scene.spawn("kube-apiserver", *command.split())
    kubectl = f"kubectl --kubeconfig /dev/null -s https://127.0.0.1:{port} --token {token}".split()
    kubectl += ["--certificate-authority", f"{scene.folder}/certs/apiserver.crt", f"--cache-dir={scene.folder}/cache"]
    until(lambda: is_listening(port) and succeeds(*kubectl, "get", "--raw", "/readyz"), True, "the API server", 120)
    return [*kubectl, "--namespace", "homes"]


def validate(scene: Scene) -> list[Any]:
    """Applies the manifests, and returns the Deployments and Services as the API server has them."""
    kubectl = start_api_server(scene)
    run(*kubectl, "create", "namespace", "homes")
    run(*kubectl, "label", "namespace", "homes", "pod-security.kubernetes.io/warn=restricted")
    apply = [*kubectl, "apply", "--validate=strict", "--warnings-as-errors", "-f"]
    run(*apply, MANIFESTS)
    for right, wrong, message in [
        ("readinessProbe", "readynessProbe", "unknown field"),
        ("runAsNonRoot: true", "runAsNonRoot: false", "violate PodSecurity"),
    ]:
        (file := scene.folder / "wrong.yaml").write_text(MANIFESTS.read_text().replace(right, wrong))
        output = run(*apply, file, "--dry-run=server", code=1)
        expect(message in output, f"the response to {wrong}: {output}")
    return list(json.loads(run(*kubectl, "get", "deployments,services", "-o", "json"))["items"])


def create_network(scene: Scene) -> Iterator[str]:
    """Yields the addresses of a new network without a way out. The first is this machine's."""
    create = ["docker", "network", "create", "--internal", NAME]
    scene.callback(succeeds, "docker", "network", "rm", NAME)
    # Docker finds a free subnet, but accepts fixed addresses only in one that was named.
    run(*create)
    subnet = json.loads(run("docker", "network", "inspect", NAME))[0]["IPAM"]["Config"][0]["Subnet"]
    run("docker", "network", "rm", NAME)
    run(*create, "--subnet", subnet)
    return map(str, ipaddress.ip_network(subnet).hosts())


def expose(scene: Scene, engine: Engine, host: str) -> str:
    """Relays an engine from loopback to the containers' network. Returns its URL there."""
    return f"{engine.scheme}{host}:{relay(scene, host, engine.port)}{engine.path}"


class Pod:
    """A container that gets from a template what a kubelet would give it."""

    def __init__(self, scene: Scene, template: Any, ip: str, services: list[Any], secret: Mapping[str, str]) -> None:
        self.ip, self.name, self.labels = ip, f"{NAME}-{ip}", template["metadata"]["labels"]
        [self.container] = template["spec"]["containers"]
        user, rights = template["spec"]["securityContext"], self.container["securityContext"]
        expect(rights["readOnlyRootFilesystem"], "the root file system is writable")
        flags = ["--name", self.name, "--network", NAME, "--ip", ip, "--pull", "never"]
        flags += ["--user", f"{user['runAsUser']}:{user['runAsGroup']}", "--group-add", user["fsGroup"]]
        flags += ["--read-only", "--cap-drop", "ALL", "--security-opt", "no-new-privileges"]
        for service in filter(self.serves, services):
            if service["spec"]["clusterIP"] == "None" and service["spec"]["publishNotReadyAddresses"]:
                flags += ["--network-alias", service["metadata"]["name"]]
        volumes = {volume["name"]: volume for volume in template["spec"]["volumes"]}
        for mount in self.container["volumeMounts"]:
            folder = scene.folder / ip / mount["name"]
            fill_volume(folder, volumes[mount["name"]], user["fsGroup"], secret)
            flags += ["--volume", f"{folder}:{mount['mountPath']}:{'ro' if mount.get('readOnly') else 'rw'}"]
        env = self.variables(secret)
        flags += [f"--env={name}={value}" for name, value in env.items()]
        arguments = [re.sub(r"\$\((\w+)\)", lambda found: env[str(found[1])], word) for word in self.container["args"]]
        scene.callback(succeeds, "docker", "rm", "--force", self.name)
        run("docker", "create", *flags, NAME, *arguments)
        self.scene = scene
        self.start()

    def start(self) -> None:
        self.process = self.scene.spawn(f"{self.labels['role']}-{self.ip}", "docker", "start", "--attach", self.name)

    def variables(self, secret: Mapping[str, str]) -> dict[str, str]:
        fields = {"status.podIP": self.ip, **{f"metadata.labels['{key}']": it for key, it in self.labels.items()}}
        env = {}
        for variable in self.container["env"]:
            source = variable["valueFrom"]
            if "fieldRef" in source:
                env[variable["name"]] = fields[source["fieldRef"]["fieldPath"]]
            elif (reference := source["secretKeyRef"])["key"] in secret or not reference.get("optional"):
                env[variable["name"]] = secret[reference["key"]]
        return env

    def serves(self, service: Any) -> bool:
        return bool(service["spec"]["selector"].items() <= self.labels.items())

    def request(self, port: int, path: str, body: object = None, key: str = "") -> tuple[int, str]:
        # Like a kubelet's probe, this does not verify the certificate.
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        headers = {"authorization": f"Bearer {key}"} if key else {}
        try:
            with contextlib.closing(http.client.HTTPSConnection(self.ip, port, timeout=20, context=context)) as server:
                server.request("POST" if body else "GET", path, json.dumps(body) if body else None, headers)
                response = server.getresponse()
                return response.status, response.read().decode()
        except OSError as error:
            return 0, str(error)

    def await_ready(self) -> None:
        probe = self.container["readinessProbe"]["httpGet"]
        equal(probe["scheme"], "HTTPS", "the scheme of the probe")
        until(lambda: self.request(probe["port"], probe["path"])[0], 200, f"readiness of {self.labels}", 60)
        equal(json.loads(self.request(probe["port"], probe["path"])[1])["roles"], [self.labels["role"]], "the roles")
        for name in "startupProbe", "livenessProbe":
            socket.create_connection((self.ip, self.container[name]["tcpSocket"]["port"]), 10).close()

    def operator_key(self) -> str:
        return run("docker", "exec", self.name, "cat", "/data/operator-key").strip()


def fill_volume(folder: Path, volume: Any, group: int, secret: Mapping[str, str]) -> None:
    """Creates a volume with a kubelet's owners and modes. A Secret's files are links."""
    folder.mkdir(parents=True)
    os.chown(folder, 0, group)
    folder.chmod(0o2777)
    for item in [] if "emptyDir" in volume else volume["secret"]["items"]:
        (file := folder / f"..{item['path']}").write_text(secret[item["key"]])
        file.chmod(volume["secret"]["defaultMode"])
        (folder / item["path"]).symlink_to(file.name)


def manifests(scene: Scene) -> None:
    """an API server accepts the manifests, and their ten containers serve a home"""
    with Scene(scene.program) as cluster:
        # A failure prints the logs in the outer scene's folder.
        cluster.folder = scene.folder
        objects = validate(cluster)
    deployments, services = ([it for it in objects if it["kind"] == kind] for kind in ("Deployment", "Service"))
    scene.callback(succeeds, "docker", "image", "rm", NAME)
    run(DEPLOY / "image.sh", scene.program, NAME)
    addresses = create_network(scene)
    host = next(addresses)
    replicas = [(it["spec"]["template"], next(addresses)) for it in deployments for _ in range(it["spec"]["replicas"])]
    equal([template["metadata"]["labels"]["role"] for template, _ in replicas], sorted(ROLES * 2), "the replicas")
    engines: dict[str, Engine] = {"database": Postgres(scene), "nats": Nats(scene), "cache": Valkey(scene)}
    secret = {key: expose(scene, engine, host) for key, engine in engines.items()}
    # The first replica is a collector.
    secret |= {"uplink": f"mqtts://{replicas[0][1]}:8883", "keyring": f"1 {secrets.token_hex(32)}\n"}
    pods = [Pod(scene, template, ip, services, secret) for template, ip in replicas]
    for pod in pods:
        pod.await_ready()
    for service in services:
        expect(backends := [pod for pod in pods if pod.serves(service)], f"{service['metadata']['name']} has no pods")
        for pod, port in ((pod, port) for pod in backends for port in service["spec"]["ports"]):
            if port["protocol"] == "TCP":
                socket.create_connection((pod.ip, port["targetPort"]), 10).close()

    first, second = (pod for pod in pods if pod.labels["role"] == "gateway")
    for pod in first, second:
        await_replicas(pod)
    key = first.operator_key()
    status, home = second.request(7490, "/api/homes", {"name": "smith"}, key)
    equal(status, 201, f"status of POST /api/homes ({home})")
    module = Module(scene, "--demo", "--provider", json.loads(home)["token"])
    until(lambda: first.request(7490, "/api/devices", key=module.key)[0], 200, "the module's key at a gateway", 60)

    # The documented way to replace the operator's key. The shell may end with its container.
    succeeds("docker", "exec", first.name, "sh", "-c", "rm /data/operator-key && kill 1")
    equal(first.process.child.wait(30), 0, "exit code after SIGTERM")
    first.start()
    first.await_ready()
    for it, wanted in (first.operator_key(), 200), (key, 401):
        equal(second.request(7490, "/api/homes", key=it)[0], wanted, "status after the key was replaced")


def await_replicas(pod: Pod) -> None:
    pattern = r'hearsay_home_replicas\{role="(\w+)"\} 2\b'
    until(lambda: sorted(re.findall(pattern, pod.request(7490, "/metrics")[1])), ROLES, "roles with two replicas", 60)


if __name__ == "__main__":
    main(manifests)

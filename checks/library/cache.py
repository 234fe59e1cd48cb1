#!/usr/bin/env python3
"""The example `cache` on real pods with IPv4 and IPv6: a start, and three rolling restarts under writes."""
# programs: cache
# needs: docker deb:docker-registry apt:openssl
# needs: apt:containerd apt:runc apt:iptables apt:ip=iproute2 apt:/usr/lib/cni/bridge=containernetworking-plugins
# needs: apt:/usr/bin/python3=python3 conda:kubernetes-server=1.34,kubernetes-client=1.34,etcd,coredns
# minutes: 10

import http.client
import os
import sys
import threading
import time
from pathlib import Path

from lib.harness import Scene, equal, expect, free_port, run, run_checks
from provider import machine, node

PORT = 7600
WRITER_COUNT = 4
READ_ATTEMPTS = 3


def cluster(scene: Scene) -> None:
    """the example's manifest works on real pods, and the machine is as before"""
    registry = f"127.0.0.1:{free_port()}/{node.LABEL}"
    variables = {"REGISTRY": registry, "IMAGE": f"{registry}/cache-image"}
    program = scene.folder / "bin/cache"
    run("install", "-D", "--strip", scene.program, program)

    with machine.unchanged():
        node.start_registry(scene, registry, scene.folder / "images")
        node.push_programs(scene, f"{registry}/sandbox")
        node.push_programs(scene, variables["IMAGE"], program)
        node.run_in_each_family(scene, variables, "/usr/bin/python3", Path(__file__).resolve(), "/bin/true", "inside")


def value_of(key: str) -> bytes:
    """Returns the value for a key. Each tenth one does not fit into a datagram."""
    return key.encode() * (1000 if key.endswith("0") else 1)


def call(address: str, method: str, key: str, body: bytes | None = None) -> tuple[int, bytes]:
    """Returns the status and the body of the response. The status is 0 if there is none."""
    connection = http.client.HTTPConnection(address, PORT, timeout=5)
    try:
        connection.request(method, f"/keys/{key}", body)
        response = connection.getresponse()
        return response.status, response.read()
    except (OSError, http.client.HTTPException):
        return 0, b""
    finally:
        connection.close()


def read(address: str, key: str) -> tuple[int, bytes]:
    """Reads a key. Soon after restarts, a few connections through the Service fail, which says nothing about the key.

    So a call without any response is repeated. An error that the cache reports is not.
    """
    for _ in range(READ_ATTEMPTS):
        status, body = call(address, "GET", key)
        if status != 0:
            break
        print(f"no response for {key}")
    return status, body


class Writer(threading.Thread):
    """A client that writes new keys through the Service, and remembers which were acknowledged."""

    def __init__(self, address: str, prefix: str) -> None:
        super().__init__(daemon=True)
        self.address = address
        self.prefix = prefix
        self.acknowledged: list[str] = []
        self.errors: list[bytes] = []
        self.attempt_count = 0
        self.stop = threading.Event()

    def run(self) -> None:
        while not self.stop.wait(0.02):
            key = f"{self.prefix}-{self.attempt_count}"
            self.attempt_count += 1
            status, body = call(self.address, "PUT", key, value_of(key))
            if status == 200:
                self.acknowledged.append(key)
            elif status != 0:
                self.errors.append(body)


def await_rollout() -> None:
    run("kubectl", "rollout", "status", "statefulset/cache", "--timeout=240s", seconds=260)


def pods(scene: Scene) -> None:
    """the pods become ready, and three rolling restarts cause no error and lose no acknowledged key"""
    node.start_cluster(scene, os.environ["REGISTRY"])
    node.create_key_secret("cache")
    with node.reporting_pods():
        manifest = (node.REPOSITORY / "gossip-node/examples/cache/kubernetes.yaml").read_text()
        Path("/n/cache.yaml").write_text(manifest.replace("image: IMAGE", f"image: {os.environ['IMAGE']}"))
        run("kubectl", "apply", "-f", "/n/cache.yaml")
        await_rollout()

        address = run("kubectl", "get", "service", "cache", "-o", "jsonpath={.spec.clusterIP}").strip()
        writers = [Writer(address, f"w{number}") for number in range(WRITER_COUNT)]
        for writer in writers:
            writer.start()

        pod_ids = set()
        for _ in range(3):
            # The restart is recorded with its time in seconds, which has to differ from that of the last one.
            time.sleep(2)
            run("kubectl", "rollout", "restart", "statefulset/cache")
            await_rollout()
            pod_ids |= set(run("kubectl", "get", "pods", "-o", "jsonpath={.items[*].metadata.uid}").split())
        equal(len(pod_ids), 9, "the number of pods that the restarts have created")

        for writer in writers:
            writer.stop.set()
            writer.join()

        keys = [key for writer in writers for key in writer.acknowledged]
        attempt_count = sum(writer.attempt_count for writer in writers)
        print(f"{len(keys)} of {attempt_count} writes were acknowledged")
        expect(len(keys) > max(1000, 0.9 * attempt_count), "most writes succeed")
        # The other writes got no response, as when the Service chose a pod that had just closed its port.
        equal([error for writer in writers for error in writer.errors][:10], [], "the errors that the cache reported")

        readings = {key: read(address, key) for key in keys}
        lost = [(key, status) for key, (status, body) in readings.items() if (status, body) != (200, value_of(key))]
        equal(lost[:10], [], f"the first of the {len(lost)} acknowledged keys that cannot be read, with their status")


if __name__ == "__main__":
    os.umask(0o022)
    if sys.argv[2:] == ["inside"]:
        run_checks(Path(sys.argv[1]), [pods])
    elif run("docker", "info", "--format", "{{.CgroupVersion}}").strip() == "1":
        run_checks(Path(sys.argv[1]), [cluster])
    else:
        print("SKIPPED: the node's container needs cgroup v1")

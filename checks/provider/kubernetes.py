#!/usr/bin/env python3
"""The commands of docs/home/kubernetes.md on real pods, inside one container without a network."""
# programs: hearsay-home
# needs: docker deb:initdb=postgresql deb:nats-server conda:valkey-server deb:rclone deb:docker-registry apt:openssl
# needs: apt:containerd apt:runc apt:iptables apt:ip=iproute2 apt:/usr/lib/cni/bridge=containernetworking-plugins
# needs: apt:/usr/bin/python3=python3 conda:kubernetes-server=1.34,kubernetes-client=1.34,etcd,coredns
# reads: package:hearsay-home
# minutes: 9

import os
import sys
from pathlib import Path

from lib.harness import Scene, free_port, run, run_checks
from provider import machine, node, pods

BACKUP_TOOLS = "bash rclone date mktemp rm ls timeout".split()


def push_images(scene: Scene) -> dict[str, str]:
    """Fills the folder `images` of a registry. Returns the variables of the guide."""
    registry = f"127.0.0.1:{free_port()}/{node.LABEL}"
    names = {"REGISTRY": registry, "BACKUP_IMAGE": f"{registry}/backup"}
    names |= {"IMAGE": f"{registry}/hearsay-home:1", "NEXT_IMAGE": f"{registry}/hearsay-home:2"}
    node.start_registry(scene, registry, scene.folder / "images")
    node.push_programs(scene, f"{registry}/sandbox")
    # Debian's pg_dump in the PATH is a script.
    pg_dump = next(file for it in os.get_exec_path() if "/postgresql/" in it for file in Path(it).glob("pg_dump"))
    node.push_programs(scene, names["BACKUP_IMAGE"], pg_dump, *BACKUP_TOOLS)
    scene.callback(node.succeeds, "docker", "image", "rm", names["IMAGE"], names["NEXT_IMAGE"])
    pods.follow_guide("Build the image", scene.folder, IMAGE=names["IMAGE"])
    run("docker", "tag", names["IMAGE"], names["NEXT_IMAGE"])
    run("docker", "push", names["NEXT_IMAGE"])
    return names


def cluster(scene: Scene) -> None:
    """the guide works on real pods, and the machine is as before"""
    program = "target/release/hearsay-home"
    run("install", "-D", "--strip", scene.program, scene.folder / program)
    (scene.folder / "home").symlink_to(node.REPOSITORY / "home")
    with machine.unchanged():
        command = ["/usr/bin/python3", "-m", "provider.pods", f"/n/{program}", *sys.argv[2:]]
        node.run_in_container(scene, push_images(scene), *command)


if __name__ == "__main__":
    if len(sys.argv) < 2 or not set(sys.argv[2:]) <= set(pods.PARTS):
        sys.exit(f"usage: {sys.argv[0]} PROGRAM [PART...], of: {' '.join(pods.PARTS)}")
    os.umask(0o022)
    if run("docker", "info", "--format", "{{.CgroupVersion}}").strip() == "1":
        run_checks(Path(sys.argv[1]), [cluster])
    else:
        print("SKIPPED: the node's container needs cgroup v1")

"""The settings of this machine that a Kubernetes node would usually change."""

import contextlib
import glob
import os
import re
import stat
from collections.abc import Iterator
from pathlib import Path

from lib.harness import equal, expect, run

FILES = ["/proc/sys/**", "/sys/module/*/parameters/*", "/sys/kernel/mm/**", "/etc/hosts", "/etc/resolv.conf"]
NAMES = ["/sys/module/*", "/sys/fs/cgroup/*/*/", "/sys/class/net/*", "/var/lib/kubelet", "/var/lib/cni", "/etc/cni"]
LISTS = ["iptables-save", "ip6tables-save", "ip route show table all", "ip rule", "findmnt -rno TARGET,VFS-OPTIONS"]
# A counter, an action, the regions that the kernel's memory monitor watches, and what Docker and other checks create.
TRANSIENT = re.compile(r"ns_last_pid|stat_refresh|/damon/|\bveth|\bbr-[0-9a-f]{12}|/docker/|/run/netns|hsc-|^#")


def settings() -> Iterator[str]:
    for pattern in FILES:
        for file in glob.glob(pattern, recursive=True):
            # Some cannot be read. Those that cannot be written are statistics.
            with contextlib.suppress(OSError):
                if os.stat(file).st_mode & stat.S_IWUSR and not TRANSIENT.search(file):
                    yield f"{file} = {Path(file).read_text(errors='replace').strip()}"
    lines = [name for pattern in NAMES for name in glob.glob(pattern)]
    for command in LISTS:
        lines += re.sub(r" \[\d+:\d+\]| linkdown| expires \w+", "", run(*command.split())).splitlines()
    yield from (line for line in lines if not TRANSIENT.search(line))


@contextlib.contextmanager
def unchanged() -> Iterator[None]:
    """Compares sysctls, modules and their parameters, cgroups, interfaces, routes, the firewall and mounts."""
    before = set(settings())
    expect(any(line.startswith("/proc/sys/kernel/panic = ") for line in before), "the sysctls cannot be read")
    try:
        yield
    finally:
        after = set(settings())
        equal(sorted(after - before), sorted(before - after), "settings of the machine")
        print(f"ok machine: {len(before)} settings are unchanged")

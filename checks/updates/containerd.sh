#!/usr/bin/env bash
# updates/container with Debian 13's Docker and the containerd image store, which agents find only by DOCKER_HOST.
# programs: hearsay
# needs: namespaces apt:jq apt:strip=binutils apt:dockerd=docker.io apt:busybox=busybox-static
# minutes: 6
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"

# runc stays that of this machine, since Debian 13's needs a newer C library.
cached docker-debian-13 unpack_from_release trixie . docker.io containerd
PATH=$cache/docker-debian-13/usr/sbin:$cache/docker-debian-13/usr/bin:$PATH
dockerd --version

CHECK_IMAGE_STORE=containerd "$repository/checks/updates/container.sh" "$@"

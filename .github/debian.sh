#!/usr/bin/env bash
# Runs a command on Debian 12 with a Docker engine and micromamba, which is the system that the checks are written for.
# GitHub offers only Ubuntu, so this is a privileged container: .github/debian.sh COMMAND...
set -euo pipefail

if [ "$1" != --inside ]; then
    exec docker run --rm --init --privileged --cgroupns private --shm-size 2g --volume /var/lib/docker \
        --volume "$PWD:/hearsay" --workdir /hearsay --volume "$(command -v micromamba):/usr/local/bin/micromamba:ro" \
        --env CARGO_HOME=/hearsay/target/cargo \
        --env HEARSAY_CI_STRICT=1 "${IMAGE:?must name an image of Debian 12 with Rust}" .github/debian.sh --inside "$@"
fi
shift

apt-get update -qq
DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends \
    apparmor ca-certificates curl docker-compose docker.io git iproute2 procps python3 python3-venv
git config --global --add safe.directory '*'
# rust-toolchain.toml would download the latest compiler.
RUSTUP_TOOLCHAIN=$(cd / && rustup default | cut -d ' ' -f 1)
export RUSTUP_TOOLCHAIN
rustup component add clippy rustfmt

# With version 2 of control groups, a group that has processes cannot hand controllers to the engine's groups.
if [ -e /sys/fs/cgroup/cgroup.controllers ]; then
    mkdir /sys/fs/cgroup/init
    xargs -n 1 </sys/fs/cgroup/cgroup.procs >/sys/fs/cgroup/init/cgroup.procs || true
    sed 's/[a-z_]\+/+&/g' /sys/fs/cgroup/cgroup.controllers >/sys/fs/cgroup/cgroup.subtree_control
fi
mount --make-rshared /
dockerd >/var/log/dockerd.log 2>&1 &
timeout 60 sh -c 'until docker info >/dev/null 2>&1; do sleep 1; done' || { cat /var/log/dockerd.log; exit 1; }
"$@"

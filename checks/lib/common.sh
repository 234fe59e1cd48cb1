# shellcheck shell=bash
# Set-up and functions for the scripts in this folder.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
export CARGO_BUILD_JOBS=${CARGO_BUILD_JOBS:-$(nproc)} CARGO_TERM_COLOR=never
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
# Tools are installed beside the build products, so that `cargo clean` removes them.
tools=$target/tools
export PATH=$tools/bin:$PATH
work=$(mktemp -d)
skipped=()

finish() {
    local status=$?
    rm -rf "$work"
    [ "${#skipped[@]}" = 0 ] || printf 'SKIPPED: %s\n' "${skipped[@]}"
    echo "$0: exit code $status after $SECONDS s"
}
trap finish EXIT

step() { printf '\n=== %s (%ss)\n' "$*" "$SECONDS"; }

fail() {
    printf 'FAILED: %s\n' "$*" >&2
    exit 1
}

# Notes a check that this machine cannot run. With HEARSAY_CI_STRICT=1 that is a failure.
skip() {
    [ "${HEARSAY_CI_STRICT:-}" != 1 ] || fail "$*"
    skipped+=("$*")
}

# Runs a command, and shows its output only if it fails.
quietly() {
    "$@" >"$work/output" 2>&1 || { tail -n 60 "$work/output"; return 1; }
}

# Installs a Debian package unless its command exists. Fails if that is not possible: apt_install COMMAND PACKAGE
apt_install() {
    command -v "$1" >/dev/null || {
        [ "$(id -u)" = 0 ] && quietly apt-get update &&
            DEBIAN_FRONTEND=noninteractive quietly apt-get install -y --no-install-recommends "$2"
    }
}

# Provides `serf`. The package is only unpacked, since installing it would start an agent.
need_serf() {
    command -v serf >/dev/null && return
    apt-get update -qq || true
    (cd "$work" && apt-get download -qq serf && dpkg -x serf_*.deb serf) || fail 'serf is missing: install it'
    install -D "$work/serf/usr/bin/serf" "$work/bin/serf"
    # Tests also run it as an unprivileged user.
    chmod o+x "$work"
    export PATH=$PATH:$work/bin
}

# Installs a crate's program without optimisation, which would take longer than it saves: cargo_install NAME VERSION
cargo_install() {
    quietly cargo install --locked --debug --root "$tools" --target-dir "$work/install" "$1@$2" \
        --config profile.dev.debug=false --config 'profile.dev.package."*".opt-level=0'
}

has_docker() { [ "$(id -u)" = 0 ] && docker info >/dev/null 2>&1; }

# Even root may not be allowed to create namespaces, for example in a container.
has_netns() { ip netns add "hsprobe$$" 2>/dev/null && ip netns delete "hsprobe$$"; }

# Runs a short experiment from its plan to its report: experiment BACKEND
experiment() {
    step "experiment on $1"
    experiments/run.sh .ci/smoke.toml --backend "$1" --out "$work/results"
    grep -q '<svg' "$work/results/latest/report.html"
    "$target/release/gossip-sim" verify "$work/results/latest"
}

check_leftovers() {
    step 'nothing is left behind'
    local leftovers
    leftovers=$(
        pgrep -a 'hearsay-node|gossip-node|gossip-master' 2>/dev/null || true
        pgrep -af '^[^ ]*hearsay (server|agent|runner) ' || true
        ip netns list 2>/dev/null | grep hearsay || true
        docker ps -aq --filter label=hearsay 2>/dev/null || true
        docker network ls -q --filter label=hearsay 2>/dev/null || true
    )
    [ -z "$leftovers" ] || fail "left behind: $leftovers"
}

#!/usr/bin/env bash
# Checks hearsay-home with outside servers and tools: home/check.sh [STEP...]
# Without an argument it runs all steps except `benchmark` and `scale`. A failed step does not stop the others.
#
#   HOME_PROGRAM    a built hearsay-home; by default the script builds one
#   HOME_ASSISTANT  the folder in which `benchmark` installs Home Assistant, or finds it
#   HOME_PICTURES   a folder that keeps the pictures of `browser`
original=${HOME_PROGRAM:+$(realpath "$HOME_PROGRAM")}
assistant=${HOME_ASSISTANT:+$(realpath -m "$HOME_ASSISTANT")}
pictures=${HOME_PICTURES:+$(realpath -m "$HOME_PICTURES")}
# shellcheck source=.ci/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../.ci/common.sh"

steps=(mosquitto clients kills grpc limits openapi installed systemd browser)
steps+=(roles deletion secured messages sites kubernetes)
program=$work/hearsay-home
mkdir "$work/bin"
PATH=$work/bin:$PATH
# The program's flags are variables too.
unset "${!HEARSAY_HOME_@}"

# ---- set-up ----

need() { apt_install "$1" "$2" || fail "$1 is missing; on Debian: apt-get install $2"; }

need_program() {
    if [ -z "$original" ]; then
        cargo build --release --locked --quiet -p hearsay-home
        original=$target/release/hearsay-home
    fi
    [ -e "$program" ] || install "$original" "$program"
}

# Unpacks Debian packages into $work/packages, since installing them would start daemons.
unpack() {
    local package
    (cd "$work" && { apt-get download -qq "$@" || { apt-get update -qq && apt-get download -qq "$@"; }; }) \
        2>"$work/output" || fail "cannot download $*: $(cat "$work/output")"
    for package in "$work"/*.deb; do dpkg -x "$package" "$work/packages" && rm "$package"; done
}

# Puts mosquitto and its clients into the PATH.
need_mosquitto() {
    local libraries file
    apt-get update -qq 2>/dev/null || true
    mapfile -t libraries < <(apt-get install --simulate --no-install-recommends mosquitto mosquitto-clients |
        awk '$1 == "Inst" && $2 ~ /^lib/ { print $2 }')
    unpack mosquitto mosquitto-clients "${libraries[@]}"
    for file in "$work"/packages/usr/{sbin/mosquitto,bin/mosquitto_*}; do
        printf '#!/bin/sh\nLD_LIBRARY_PATH="%s" exec "%s" "$@"\n' \
            "$(printf '%s:' "$work"/packages/usr/lib/*-linux-gnu*)/usr/lib" "$file" >"$work/bin/${file##*/}"
    done
    chmod +x "$work"/bin/*
}

# Puts the programs of PostgreSQL, NATS and InfluxDB into the PATH.
need_engines() {
    local packages=(nats-server influxdb)
    apt-get update -qq 2>/dev/null || true
    # Debian does not put the programs of the server into the PATH.
    PATH=$PATH$(printf ':%s' /usr/lib/postgresql/*/bin)
    command -v initdb >/dev/null || mapfile -t -O 2 packages < <(
        apt-get install --simulate --no-install-recommends postgresql | awk '$1 == "Inst" { print $2 }')
    unpack "${packages[@]}"
    PATH=$PATH$(printf ':%s' "$work"/packages/usr/{lib/postgresql/*/bin,sbin,bin})
    LD_LIBRARY_PATH=$(printf '%s:' "$work"/packages/usr/lib/*-linux-gnu*)${LD_LIBRARY_PATH:-/usr/lib}
    export LD_LIBRARY_PATH
    # PostgreSQL runs as an unprivileged user.
    chmod o+x "$work"
}

# Puts the programs of conda-forge packages with the same names into the PATH. Fails without micromamba.
from_conda() {
    local name
    for name; do
        ! command -v "$name" >/dev/null || continue
        command -v micromamba >/dev/null || return 1
        [ -d "$tools/$name" ] || quietly micromamba create -y -p "$tools/$name" -c conda-forge "$name" ||
            fail "cannot install $name"
        ln -s "$tools/$name/bin/$name" "$work/bin"
    done
}

has_namespaces() { [ "$(id -u)" = 0 ] && unshare --net --mount true 2>/dev/null && apt_install ip iproute2; }

# Runs a command with mounts of its own, and a network that has only a loopback interface.
isolated() { unshare --net --mount sh -c 'ip link set lo up && exec "$@"' sh "$@"; }

# Runs a script of home/checks on the program, isolated if possible: checks SCRIPT ARGUMENT...
checks() {
    local inside=()
    need_program
    ! has_namespaces || inside=(isolated)
    "${inside[@]}" "home/checks/$1" "$program" "${@:2}"
}

# Runs the black-box tests whose names contain a text. Cargo succeeds even if there is none.
cargo_tests() {
    cargo test --workspace --locked --test home "$1" | tee "$work/tests"
    grep -q '^test result: ok\. [1-9]' "$work/tests" || fail "no test matches $1"
}

# ---- steps ----

step_mosquitto() {
    step 'the cases of devices on mosquitto'
    need_mosquitto
    HOME_TEST_MOSQUITTO=$work/bin/mosquitto cargo_tests cases::
}

step_clients() {
    step "mosquitto's clients on the embedded broker, and the module as a client of mosquitto"
    need_mosquitto
    need openssl openssl
    checks clients.py
}

step_kills() {
    step 'fifty kills under load'
    HOME_TEST_KILLS=50 cargo_tests kill
}

step_grpc() {
    step 'gRPC with grpcurl'
    from_conda grpcurl || { skip 'grpcurl needs micromamba'; return; }
    need openssl openssl
    checks grpcurl.py
}

step_limits() {
    step 'limits, under a cap on memory'
    need_mosquitto
    checks limits.py

    step 'a full disk'
    if has_namespaces; then checks disk.py; else skip 'a full disk needs root and namespaces'; fi

    step 'steps of the clock'
    unpack libfaketime
    LIBFAKETIME=$(find "$work/packages" -name libfaketimeMT.so.1) checks clock.py
}

step_openapi() {
    step 'REST with schemathesis, and /metrics with promtool'
    python3 -m venv "$work/python"
    quietly "$work/python/bin/pip" install schemathesis
    command -v promtool >/dev/null || unpack prometheus
    PATH=$PATH:$work/python/bin:$work/packages/usr/bin checks openapi.py
}

# Prints the packages that cargo compiles with these arguments.
packages() { cargo tree --locked --edges normal,build --prefix none "$@" | cut -d' ' -f1 | sort -u; }

step_installed() {
    step 'neither experiments nor an install of hearsay compile the home'
    local home=(-x -e hearsay-home -e rmqtt) ours others
    ours=$(packages -p hearsay-home)
    [ "$(grep -c "${home[@]}" <<<"$ours")" = 2 ] || fail 'cargo tree does not show the home and its broker'
    others=$(packages && packages -p hearsay-cli --all-features)
    ! grep "${home[@]}" <<<"$others" || fail 'a default member or hearsay-cli depends on these'

    step 'the program outside the checkout, with its default flags'
    has_namespaces || { skip 'the default addresses need root and namespaces'; return; }
    need_mosquitto
    need curl curl
    checks installed.py
}

step_systemd() {
    step 'the unit on a host with systemd'
    has_docker || { skip 'the unit needs root and a Docker engine'; return; }
    need_program
    need jq jq
    home/checks/systemd.sh "$program"
}

step_browser() {
    step 'the page in Chromium'
    apt_install chromedriver chromium-driver || { skip 'the web UI needs chromium-driver'; return; }
    mkdir -p "${pictures:=$work/pictures}"
    checks browser.py "$pictures"
}

step_roles() {
    step "a provider's roles as separate processes on PostgreSQL, NATS, Valkey and InfluxDB"
    from_conda valkey-server grpcurl || { skip 'valkey-server and grpcurl need micromamba'; return; }
    need_mosquitto
    need_engines
    checks roles.py
}

step_deletion() {
    step 'the deletion of homes, and two providers on the same engines'
    from_conda valkey-server || { skip 'valkey-server needs micromamba'; return; }
    need_engines
    checks deletion.py
}

step_secured() {
    step "a provider's engines and broker with logins and TLS"
    from_conda valkey-server || { skip 'valkey-server needs micromamba'; return; }
    need openssl openssl
    need_mosquitto
    need_engines
    checks secured.py
}

step_messages() {
    step 'the messages between roles, and the AsyncAPI file'
    from_conda valkey-server || { skip 'valkey-server needs micromamba'; return; }
    need_engines
    python3 -m venv "$work/python"
    quietly "$work/python/bin/pip" install jsonschema msgpack
    PATH=$work/python/bin:$PATH checks messages.py
}

step_sites() {
    step 'a provider at three sites, HAProxy, backups and a standby'
    has_namespaces || { skip 'sites need root and namespaces'; return; }
    from_conda valkey-server || { skip 'valkey-server needs micromamba'; return; }
    need openssl openssl
    need_engines
    local packages
    mapfile -t packages < <(apt-get install --simulate --no-install-recommends haproxy rclone |
        awk '$1 == "Inst" { print $2 }')
    [ "${#packages[@]}" = 0 ] || unpack "${packages[@]}"
    LD_LIBRARY_PATH=$LD_LIBRARY_PATH$(printf ':%s' "$work"/packages/usr/lib{,/*-linux-gnu*}) checks sites.py
}

step_kubernetes() {
    step 'the manifests on an API server, and their containers in Docker'
    has_docker || { skip 'the image needs root and a Docker engine'; return; }
    command -v micromamba >/dev/null || { skip 'kube-apiserver needs micromamba'; return; }
    [ -d "$tools/kubernetes" ] ||
        quietly micromamba create -y -p "$tools/kubernetes" -c conda-forge kubernetes-server kubernetes-client etcd
    ln -s "$tools"/kubernetes/bin/{kube-apiserver,kubectl,etcd} "$work/bin"
    from_conda valkey-server
    need_engines
    need openssl openssl
    need_program
    # Not isolated, since it must reach Docker's network.
    home/checks/kubernetes.py "$program"
}

step_scale() {
    step 'a provider with 1,000 homes, and its ingest beside that of its stores'
    need_engines
    checks scale.py
}

step_benchmark() {
    step 'the module beside Home Assistant'
    has_namespaces || { skip 'Home Assistant is kept off the network, which needs root and namespaces'; return; }
    local python=${assistant:=$tools/homeassistant}/bin/python
    if [ ! -x "$python" ]; then
        command -v micromamba >/dev/null || { skip "Home Assistant's Python needs micromamba"; return; }
        quietly micromamba create -y -p "$assistant" -c conda-forge python=3.14 pip
    fi
    # The others are what its integrations mqtt and recorder import.
    quietly "$python" -m pip install homeassistant==2026.12.2 paho-mqtt==2.1.0 SQLAlchemy==2.1.9 fnv-hash-fast==2.0.3 \
        psutil-home-assistant==0.0.1 aiohasupervisor==0.11.0
    need_mosquitto
    checks benchmark.py "$python"
}

[ $# -gt 0 ] || set -- "${steps[@]}"
for name; do
    declare -F "step_$name" >/dev/null ||
        fail "unknown step '$name'; usage: home/check.sh [STEP...], of: ${steps[*]} benchmark scale"
done
if [ $# = 1 ]; then
    "step_$1"
    ! pgrep -af "^$work/" || fail 'these processes were left behind'
    exit
fi

# Each step gets its own process, since bash ignores `set -e` in a function whose status is tested.
failed=()
for name; do
    HOME_PROGRAM=$original HOME_ASSISTANT=$assistant HOME_PICTURES=$pictures home/check.sh "$name" |
        tee -a "$work/log" || failed+=("$name")
done
mapfile -t skipped < <(sed -n 's/^SKIPPED: //p' "$work/log")
[ "${#failed[@]}" = 0 ] || fail "${failed[*]}"

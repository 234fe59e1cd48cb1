# shellcheck shell=bash
# Functions for the scripts of the built-in stacks.
set -euo pipefail

fail() {
    echo "$*" >&2
    exit 1
}

# Ends a check that got no response in time. The member may still serve.
timed_out() {
    echo "$*" >&2
    exit 124
}

# Ends a safe.sh whose service can never spare the member. An update goes on after that, so it must come after all
# refusals that waiting or a repair could end.
never_safe() {
    echo "$*" >&2
    exit 78
}

# Ends the safe.sh of the only member in a role. An operation on the service may stop it, and an update warns first.
sole_member() {
    [ -z "${HEARSAY_MAINTENANCE:-}" ] || never_safe "$@"
    exit 0
}

# Installs a distribution package. A demo installs nothing: install_package DEBIAN_NAME [RPM_NAME]
install_package() {
    [ -z "$HEARSAY_DEMO" ] || fail "the package $1 is missing, and a demo installs nothing: install it yourself"
    [ "$(id -u)" = 0 ] || fail "the package $1 is missing, and the agent is not root: install it yourself"
    if command -v apt-get >/dev/null; then
        apt-get -q update || true
        DEBIAN_FRONTEND=noninteractive apt-get -qy -o DPkg::Lock::Timeout=300 --no-install-recommends install "$1"
    elif [ $# -gt 1 ] && command -v dnf >/dev/null; then
        dnf -y install "$2"
    else
        fail "the package $1 is missing, and this stack cannot install it on this system: install it yourself"
    fi
}

need_java() {
    command -v java >/dev/null || install_package default-jre-headless java-17-openjdk-headless
}

# Refuses a heap with which Java would not start. An empty one is left to Java: check_heap JAVA SIZE
check_heap() {
    local output
    output=$("$1" ${2:+"-Xmx$2"} -version 2>&1) ||
        fail "Java does not start with heap=$2: $(grep -vE -m 1 '^Error|Picked up' <<<"$output")"
}

# Creates the user of the role. HEARSAY_USER is empty if the agent cannot switch to one.
need_user() {
    [ -z "$HEARSAY_USER" ] || id "$HEARSAY_USER" >/dev/null 2>&1 ||
        useradd --system --user-group --home-dir /nonexistent --shell /usr/sbin/nologin "$HEARSAY_USER"
}

# Prints the folder of the package that has a program, at its top or one level down: find_home bin/hdfs
find_home() {
    local home
    for home in "$HEARSAY_PACKAGE" "$HEARSAY_PACKAGE"/*; do
        if [ -x "$home/$1" ]; then
            echo "$home"
            return
        fi
    done
    fail "the package has no $1: use Apache's binary release, not the source"
}

# Sends a request over TCP, and prints the response: ask ADDRESS PORT TEXT
ask() {
    # shellcheck disable=SC2016
    timeout 4 bash -c 'exec 3<>"/dev/tcp/$1/$2" && printf %b "$3" >&3 && cat <&3' _ "$@" 2>/dev/null
}

# Ends a script unless the user has accepted a loss: require_accept_loss 'writes after 12:00 are lost'
require_accept_loss() { [ -n "${HEARSAY_ACCEPT_LOSS:-}" ] || fail "$*: accept that with --accept-loss"; }

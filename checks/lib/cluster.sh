# shellcheck shell=bash
# The server, assertions and clean-up for the scripts in this folder. Each needs root, and is called as
#     SCRIPT PROGRAM [CHECK...]
# Without a CHECK all of them run; they do not depend on each other. HEARSAY_UPDATE_CACHE may name a folder that keeps
# root file systems, tools and the kernel between runs. Empty it after a change to what is kept there.
if [ ! -x "${1:-}" ]; then
    echo "usage: $0 PROGRAM [CHECK...], where PROGRAM is the file of a built hearsay" >&2
    exit 2
fi
original=$(realpath "$1")
wanted=("${@:2}")
cache=${HEARSAY_UPDATE_CACHE:+$(realpath -m "$HEARSAY_UPDATE_CACHE")}
# shellcheck source=.ci/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../common.sh"

# shellcheck disable=SC2034 # The scripts use it.
repository=$PWD
cache=${cache:-$work/cache}
name=hearsay-$$
program=$work/hearsay
hosts=(h1 h2 h3)
# One host at a time, so that all others have the new version when the last one fails.
# shellcheck disable=SC2034 # The scripts use it.
pace=(--on all --canary 1 --parallel 1)
# The words before a command that runs in the server's network.
inside=()
export HEARSAY_LOGIN=$work/login.toml

[ "$(id -u)" = 0 ] || { skip "$0 needs root"; exit; }
mkdir -p "$cache"
cd "$work" || exit

# A script may replace these. Its child processes end before `remove_hosts`.
remove_hosts() { :; }
after_check() { :; }

clean() {
    local status=$? children
    [ "$status" = 0 ] || tail -n 15 "$work"/*.log 2>/dev/null || true
    mapfile -t children < <(jobs -p)
    disown -a
    kill -9 "${children[@]}" 2>/dev/null || true
    remove_hosts
    [ ! -e "/run/netns/$name" ] || ip netns delete "$name"
    return "$status"
}
# The `&&` passes the status on without ending the shell.
trap 'clean && :; finish' EXIT
trap 'exit 130' HUP INT TERM

# ---- set-up ----

need() { apt_install "$1" "$2" || fail "$1 is missing; on Debian: apt-get install $2"; }

# Fills a folder of the cache unless it exists. The command runs in it: cached FOLDER COMMAND...
cached() {
    [ ! -e "$cache/$1" ] || return 0
    mkdir "$work/filling"
    cd "$work/filling" || exit
    "${@:2}"
    cd "$work" || exit
    # Only the last move is atomic, and another run may have been faster.
    mv filling "$cache/$1.$$"
    mv -T "$cache/$1.$$" "$cache/$1" || rm -rf "${cache:?}/$1.$$"
}

# Unpacks Debian packages here. Installing them could start services or remove other packages.
unpack() {
    local file
    quietly apt-get update || true
    quietly apt-get download "$@"
    for file in *.deb; do dpkg -x "$file" .; done
    rm ./*.deb
}

# Makes a network with only a loopback interface for the server and its hosts.
isolate() {
    need ip iproute2
    has_netns || { skip "$0 needs network namespaces"; exit; }
    ip netns add "$name"
    inside=(nsenter "--net=/run/netns/$name")
    "${inside[@]}" ip link set lo up
}

hearsay() { "${inside[@]}" timeout 400 "$program" "$@"; }

# Starts the server at an address that the hosts reach, and logs in. It uses two ports from $port on.
port=$((20000 + $$ % 3000 * 3))
start_server() {
    need jq jq
    need strip binutils
    strip -o "$program" "$original"
    "${inside[@]}" "$program" server --data server --listen "$1:$port" --http "127.0.0.1:$((port + 1))" \
        >server.log 2>&1 &
    await yes log_in
}
log_in() { hearsay login "http://127.0.0.1:$((port + 1))" <server/first-password >/dev/null 2>&1 && echo yes; }

join_token() { hearsay host add "$1" | sed -n "s/.*'HEARSAY_SERVER=\([^']*\)'.*/\1/p"; }
connected() { hearsay host ls | grep -c ' connected '; }

all_connected() {
    await "${#hosts[@]}" connected
    quietly hearsay exec --on all -- true
}

# Runs a command for all hosts at once, with the host as its first argument: each COMMAND ARGUMENT...
each() {
    local host pid pids=()
    for host in "${hosts[@]}"; do
        "$1" "$host" "${@:2}" &
        pids+=($!)
    done
    for pid in "${pids[@]}"; do wait "$pid" || fail "$* failed on a host"; done
}

# ---- assertions ----

# A command prints exactly this text: is TEXT COMMAND...
is() {
    local output
    output=$("${@:2}" 2>&1) || true
    [ "$output" = "$1" ] || fail "${*:2}: expected '$1', got '$output'"
}

# The same within three minutes: await TEXT COMMAND...
await() {
    local output deadline=$((SECONDS + 180))
    until output=$("${@:2}" 2>&1 || true) && [ "$output" = "$1" ]; do
        [ "$SECONDS" -lt "$deadline" ] || fail "${*:2}: waited for '$1', got '$output'"
        sleep 0.3
    done
}

# A command prints this text for each host: everywhere TEXT COMMAND ARGUMENT...
everywhere() { each is_at "$@"; }
is_at() { is "$2" "$3" "$1" "${@:4}"; }

# Starts `hearsay update` with these arguments. `ends` waits for it.
begin() {
    echo "hearsay update $*" >update.log
    hearsay update "$@" >update.out 2>>update.log &
    updating=$!
}

# The command exits with a code, and its last line names one of some states. Sets $id: ends CODE 'STATE|STATE'
ends() {
    local status=0 pattern="^update ([0-9]+) ($2)"
    wait "$updating" || status=$?
    cat update.out >>update.log
    [[ $status = "$1" && $(tail -n 1 update.out) =~ $pattern ]] ||
        fail "expected $2 and exit code $1, got $status: $(cat update.log)"
    id=${BASH_REMATCH[1]}
}

# Prints a part of the last update's JSON: shown FILTER
shown() { hearsay update show "$id" --json | jq -r "$1"; }
host_states() { shown '[.hosts | sort_by(.host)[].state] | join(" ")'; }

# The last update has the same state on all hosts.
all_are() { is "$1" shown '[.hosts[].state] | unique | join(" ")'; }

succeeds() {
    begin "$@"
    ends 0 SUCCESSFUL
    all_are updated
}

# The update fails on the last host, and all are restored.
rolls_back() {
    begin "$@"
    ends 1 ROLLED_BACK
    all_are restored
    is true shown ".reason | contains(\"${hosts[-1]}\")"
}

# The update fails before it touches a host, and says this: refused TEXT ARGUMENT...
refused() {
    begin "${@:2}"
    ends 1 FAILED
    all_are untouched
    says "$1"
}

# The first line is the command, which may contain the text too.
says() { grep -qiF -- "$1" <(tail -n +2 update.log) || fail "the update did not say '$1': $(cat update.log)"; }

roll_back() {
    begin rollback "$1"
    ends 0 ROLLED_BACK
    all_are restored
}

# The health tracker lists a component as healthy on all hosts: tracked NAME VERSION
tracked() { await "${#hosts[@]}" count_healthy "$@"; }
count_healthy() {
    hearsay health --json | jq -s --arg name "$1" --arg version "$2" \
        '[flatten[] | select(.name == $name and .version == $version and .state == "healthy")] | length'
}

# Runs the wanted checks. Each is a function check_NAME, whose component is called $app: checks NAME TEXT...
checks() {
    local -A texts=()
    local check start names=()
    while [ $# != 0 ]; do
        names+=("$1")
        texts[$1]=$2
        shift 2
    done
    [ "${#wanted[@]}" != 0 ] || wanted=("${names[@]}")
    for check in "${wanted[@]}"; do
        [ -n "${texts[$check]:-}" ] || fail "there is no check $check, only: ${names[*]}"
    done
    echo "ok the set-up ($SECONDS s)"
    for check in "${wanted[@]}"; do
        start=$SECONDS
        # shellcheck disable=SC2034 # The checks use it.
        app=demo-${check//_/-}
        "check_$check"
        after_check
        echo "ok $check: ${texts[$check]} ($((SECONDS - start)) s)"
    done
}

# shellcheck shell=bash
# A server, assertions and clean-up for checks that need root and are called as
#     SCRIPT PROGRAM [PART...]
# Without a PART all of them run; they do not depend on each other.
if [ ! -x "${1:-}" ]; then
    echo "usage: $0 PROGRAM [PART...], where PROGRAM is the file of a built hearsay" >&2
    exit 2
fi
original=$(realpath "$1")
wanted=("${@:2}")
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/common.sh"

name=$label
wait_seconds=180
# The time limit for one command of `hearsay`.
command_seconds=900
program=$work/hearsay
hosts=(h1 h2 h3)
# One host at a time, so that all others have the new version when the last one fails.
# shellcheck disable=SC2034 # The scripts use it.
pace=(--on all --canary 1 --parallel 1)
# The words before a command that runs in the server's network.
inside=()
export HEARSAY_LOGIN=$work/login.toml

cd "$work" || exit

# A script may replace these. Its child processes end before `remove_hosts`.
remove_hosts() { :; }
after_check() { :; }

clean() {
    local children
    mapfile -t children < <(jobs -p)
    disown -a
    kill -9 "${children[@]}" 2>/dev/null
    remove_hosts
    [ ! -e "/run/netns/$name" ] || ip netns delete "$name"
}
at_exit clean
at_exit show_logs "$work/*.log"

# ---- set-up ----

# Makes a network with only a loopback interface for the server and its hosts.
isolate() {
    ip netns add "$name"
    inside=(nsenter "--net=/run/netns/$name")
    "${inside[@]}" ip link set lo up
}

hearsay() { "${inside[@]}" timeout "$command_seconds" "$program" "$@"; }

# Starts the server at an address that the hosts reach, and logs in. It uses two ports from $port on.
port=$((20000 + $$ % 3000 * 4))
start_server() {
    strip -o "$program" "$original"
    spawn_server "$1"
    await yes log_in
}
spawn_server() {
    "${inside[@]}" "$program" server --data server --listen "$1:$port" --http "127.0.0.1:$((port + 1))" \
        >>server.log 2>&1 &
    # shellcheck disable=SC2034 # The scripts use it.
    server_process=$!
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

# A command prints this text for each host: everywhere TEXT COMMAND ARGUMENT...
everywhere() { each is_at "$@"; }
is_at() { is "$2" "$3" "$1" "${@:4}"; }

# Starts `hearsay update` with these arguments. `ends` waits for it.
begin() { begin_as update "$@"; }

# The same for `update` or `patch`, to which the assertions then refer: begin_as NOUN ARGUMENT...
begin_as() {
    noun=$1
    echo "hearsay $*" >update.log
    hearsay "$@" >update.out 2>>update.log &
    updating=$!
}

# The command exits with a code, and its last line names one of some states. Sets $id: ends CODE 'STATE|STATE'
ends() {
    local status=0 pattern="^$noun ([0-9]+) ($2)"
    wait "$updating" || status=$?
    cat update.out >>update.log
    [[ $status = "$1" && $(tail -n 1 update.out) =~ $pattern ]] ||
        fail "expected $2 and exit code $1, got $status: $(cat update.log)"
    id=${BASH_REMATCH[1]}
}

# Prints a part of the last update's JSON: shown FILTER
shown() { hearsay "$noun" show "$id" --json | jq -r "$1"; }
host_states() { shown '[.hosts | sort_by(.host)[].state] | join(" ")'; }

# The last update has the same state on all hosts.
all_are() { is "$1" shown '[.hosts[].state] | unique | join(" ")'; }

succeeds() {
    begin "$@"
    ends 0 SUCCESSFUL
    all_are updated
}

# A patch ends with an exit code and a state: patches CODE STATE ARGUMENT...
patches() {
    begin_as patch "${@:3}"
    ends "$1" "$2"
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

says_not() { ! grep -qiF -- "$1" <(tail -n +2 update.log) || fail "the update said '$1': $(cat update.log)"; }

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

# Runs the wanted parts. Each is a function check_NAME, whose component is called $app: checks NAME TEXT...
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
        [ -n "${texts[$check]:-}" ] || fail "there is no part $check, only: ${names[*]}"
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

# shellcheck shell=bash
# Functions for the checks of the integrations. The first argument of the script is the path of `hearsay`.
program=$(realpath "$1")
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"
# shellcheck source=checks/lib/demo.sh
. "$repository/checks/lib/demo.sh"
started=()

stop_all() {
    for pid in "${started[@]}"; do
        # The shell's own list, so that a number that was given to another process is left alone.
        if jobs -p | grep -qx "$pid"; then stop "$pid"; fi
    done
}
at_exit stop_all
at_exit show_logs "$work/*.log"
use_program "$program" "$work/login"

# Starts a server, and sets `pid`: start NAME COMMAND...
start() {
    "${@:2}" >>"$work/$1.log" 2>&1 </dev/null &
    pid=$!
    started+=("$pid")
}

stop() {
    kill -KILL "$1" 2>/dev/null || true
    wait "$1" 2>/dev/null || true
}

# Fails unless a text has another: contains TEXT PART
contains() { [[ $1 == *"$2"* ]] || fail "expected '$2' in: $1"; }

# Runs a block of commands from a page of the book, changed by sed: guide PAGE NUMBER [SED_ARGUMENTS...]
guide() {
    local block
    block=$(awk -v wanted="$2" '/^```/ { inside = ($0 == "```sh" && ++count == wanted); next } inside' \
        "$repository/docs/control/$1.md" | sed -e '' "${@:3}")
    [ -n "$block" ] || fail "$1.md has no block $2"
    timeout 400 bash -e -o pipefail -c "$block" </dev/null
}

# Makes `ca.pem`, and `server.pem` with `server.key` for 127.0.0.1, in the working folder.
make_certificates() {
    local new=(openssl req -x509 -newkey rsa:2048 -nodes -days 2)
    quietly "${new[@]}" -subj /CN=authority -keyout "$work/ca.key" -out "$work/ca.pem"
    quietly "${new[@]}" -subj /CN=server -keyout "$work/server.key" -out "$work/server.pem" -CA "$work/ca.pem" \
        -CAkey "$work/ca.key" -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE
}

server_pid() { cat "$work/login/demo/server/lock"; }

kill_server() {
    local pid
    pid=$(server_pid)
    kill -KILL "$pid"
    eventually test ! -e "/proc/$pid/exe"
}

# Prints a job that appends its name to the file `ran`, and prints it: counting_job NAME [KEY]
counting_job() {
    jq -cn --arg name "$1" --arg key "${2:-}" --arg file "$work/login/ran" '
        {name: $name, stage: [{on: "h1", wait: "5m", exec: {shell: "echo \($name) | tee -a \($file); sleep 0.2"}}]}
        + if $key == "" then {} else {key: $key} end'
}

has_run() { [ "$(grep -c "^$1" "$work/login/ran")" -ge "$2" ]; }

# Checks that the counting jobs PREFIX1 to PREFIXCOUNT have run once each: ran_once PREFIX COUNT
ran_once() {
    eventually has_run "$1" "$2"
    sleep 2
    diff <(grep "^$1" "$work/login/ran" | sort) <(seq -f "$1%g" "$2" | sort) || fail 'a job was lost or ran twice'
}

# Checks that a job through the API takes its usual time.
is_not_delayed() {
    contains "$(timeout 10 hearsay exec --on all -- echo undelayed </dev/null)" 'h1  undelayed'
}

# Prints the status messages that fit a condition of jq, and fails if there are none. The script defines `statuses`.
status() { statuses | jq -c "select($1)" | grep .; }

# Waits for the refusal of a message: refused TEXT
refused() { eventually status ".what == \"refused\" and (.detail | contains(\"$1\"))"; }

# Returns whether the status tells of enough successful jobs: all_ended FIRST_JOB COUNT
all_ended() {
    local condition=".what == \"job.ended\" and .state == \"SUCCESSFUL\" and .job >= $1"
    [ "$(status "$condition" | jq .job | sort -u | wc -l)" -ge "$2" ]
}

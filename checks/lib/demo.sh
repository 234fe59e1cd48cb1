# shellcheck shell=bash disable=SC2154
# Functions for scripts that try a guide on `hearsay demo`. Needs .ci/common.sh.

# Makes a program `hearsay`, with a login of its own: use_program PATH
use_program() {
    mkdir -p "$work/bin"
    ln -s "$1" "$work/bin/hearsay"
    export PATH=$work/bin:$PATH HEARSAY_LOGIN=$work/login.toml
}

# Runs the `sh` blocks of a page in an empty folder, and stops at the first command that fails: run_guide PAGE
run_guide() {
    mkdir -p "$work/guide"
    awk '/^```/ { inside = $0 == "```sh"; next } inside' "$1" >"$work/guide.sh"
    [ -s "$work/guide.sh" ] || fail "$1 has no commands"
    (cd "$work/guide" && bash -eux "$work/guide.sh" </dev/null)
}

# Repeats a command until it succeeds: within SECONDS COMMAND...
within() {
    local end=$((SECONDS + $1))
    until "${@:2}"; do
        [ "$SECONDS" -lt "$end" ] || fail "not within $1 s: ${*:2}"
        sleep 0.2
    done
}

# Prints the process of the demo's server or of one of its hosts: demo_pid NAME
demo_pid() { pgrep -f -- "^[^ ]+ (server|agent) --data=$work/demo/$1 "; }

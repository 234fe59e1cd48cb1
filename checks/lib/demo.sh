# shellcheck shell=bash disable=SC2154
# For checks that use `hearsay demo`, and the commands of a guide. Needs common.sh.

# Makes a program `hearsay` with a login of its own, whose demo ends with the script: use_program PATH [LOGIN_FOLDER]
use_program() {
    install -D "$1" "$work/bin/hearsay"
    mkdir -p "${2:-$work}"
    unset HEARSAY_VIA
    export PATH=$work/bin:$PATH HEARSAY_LOGIN=${2:-$work}/login.toml
    demo=${2:-$work}/demo
    at_exit end_demo
    at_exit show_logs "$demo/server.log"
}

end_demo() { [ ! -e "$demo" ] || quietly hearsay demo down; }

# Runs the `sh` blocks of a page in an empty folder, and stops at the first command that fails: run_guide PAGE
run_guide() {
    mkdir -p "$work/guide"
    awk '/^```/ { inside = $0 == "```sh"; next } inside' "$1" >"$work/guide.sh"
    [ -s "$work/guide.sh" ] || fail "$1 has no commands"
    (cd "$work/guide" && bash -eux "$work/guide.sh" </dev/null)
}

# Prints the process of the demo's server or of one of its hosts: demo_pid NAME
demo_pid() { pgrep -f -- "^[^ ]+ (server|agent) --data=$demo/$1( |\$)"; }

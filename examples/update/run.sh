#!/bin/sh
# Shows an update that fails on one host and is rolled back on all. It needs `hearsay` in PATH, but not root.
#
#   run.sh             on a demo of six hosts, which it starts and removes; h4 fails
#   run.sh BAD_HOST    on all hosts of your login, which keep web 1.0 running afterwards
set -eu
example=$(dirname "$0")
bad=${1:-h4}

fail() {
    printf 'FAILED: %s\n' "$*" >&2
    exit 1
}

show() {
    printf '\n$ %s\n' "$*"
    "$@"
}

# Runs a script on all hosts, in the service's lasting folder. Prints a line for each.
on_all() {
    # shellcheck disable=SC2016 # The hosts expand it.
    hearsay exec --on all -- sh -ec 'cd -P "$HEARSAY_TASK/../../components/web/root"; export HEARSAY_ROOT=$PWD; '"$1"
}

# Asks each host's daemon, and requires this response from all.
expect() {
    printf '\nThe daemons respond:\n'
    on_all 'current/webctl get' >"$work/responses" || fail "not all daemons respond: $(cat "$work/responses")"
    sort "$work/responses"
    [ "$(grep -c " $1\$" "$work/responses")" = "$hosts" ] || fail "all $hosts should respond \"$1\""
}

case $bad in -*) fail 'usage: run.sh [BAD_HOST]' ;; esac
command -v hearsay >/dev/null || fail 'hearsay is not in PATH'
work=$(mktemp -d)
trap '[ ! -d "$work/demo" ] || hearsay demo down; rm -rf "$work"' EXIT
trap 'exit 130' HUP INT TERM
if [ $# = 0 ]; then
    export HEARSAY_LOGIN="$work/login.toml"
    show hearsay demo up 6
fi
hearsay --json host ls >"$work/hosts"
grep -qF "{\"name\":\"$bad\"," "$work/hosts" || fail "there is no host $bad: see hearsay host ls"
hosts=$(grep -c . "$work/hosts")

"$example/pack.sh" 1.0 "$work/web-1.0.tar.gz"
"$example/pack.sh" 2.0 "$work/web-2.0.tar.gz" "$bad"

show hearsay update web=1.0 --archive "$work/web-1.0.tar.gz" --on all --parallel 2 --ready 2s --soak 1s ||
    fail 'version 1.0 should install'

printf '\nEditing the configuration on all hosts.\n'
on_all 'echo edited >greeting.conf; current/webctl stop; current/webctl start' || fail 'cannot edit the configuration'
expect '200 web 1.0 edited'

# A pipe would hide the exit code.
{ show hearsay update web=2.0 --archive "$work/web-2.0.tar.gz" --on all --canary 1 --parallel 2 --ready 2s --soak 1s ||
    echo $? >"$work/code"; } 2>&1 | tee "$work/output"
[ "$(cat "$work/code" 2>/dev/null)" = 1 ] || fail 'the update to 2.0 should exit with 1'
tail -n 1 "$work/output" | grep -q "^update [0-9]* ROLLED_BACK.*$bad" ||
    fail "2.0 should be rolled back because of $bad"
expect '200 web 1.0 edited'
show hearsay health || fail 'all hosts should be healthy'

printf '\nVersion 2.0 failed on %s. All %s hosts run 1.0 again, with the edited configuration.\n' "$bad" "$hosts"

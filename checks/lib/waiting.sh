# shellcheck shell=bash disable=SC2154
# Waiting for conditions. A script may set $wait_seconds. Part of common.sh.

# Repeats a command until it succeeds, or fails with its last output: within SECONDS COMMAND...
within() {
    local deadline=$((SECONDS + $1)) attempt=$work/attempt.$BASHPID.${#FUNCNAME[@]}
    until "${@:2}" >"$attempt" 2>&1; do
        [ "$SECONDS" -lt "$deadline" ] || fail "not within $1 s: ${*:2}: $(tail -n 40 "$attempt")"
        sleep 0.2
    done
}

eventually() { within "${wait_seconds:-90}" "$@"; }

# Waits until a command prints exactly a text: await TEXT COMMAND...
await() { eventually has_output "$@"; }

# Waits until the output of a command contains a text: await_text TEXT COMMAND...
await_text() { eventually has_text "$@"; }

# Both print the command's output, and ignore its exit code.
has_output() {
    local output
    output=$("${@:2}" 2>&1) || true
    printf '%s\n' "$output"
    [ "$output" = "$1" ]
}

has_text() {
    local output
    output=$("${@:2}" 2>&1) || true
    printf '%s\n' "$output"
    [[ $output == *"$1"* ]]
}

# is_listening ADDRESS PORT
is_listening() { (: <>"/dev/tcp/$1/$2") 2>/dev/null; }

# Prints a port that this check has not had before.
# shellcheck disable=SC2154 # common.sh sets them.
free_port() {
    local port
    port=$(PYTHONPATH=$repository/checks python3 -BPc 'from lib.harness import free_port; print(free_port())') || return
    if grep -qsx "$port" "$work/taken-ports"; then free_port; else tee -a "$work/taken-ports" <<<"$port"; fi
}

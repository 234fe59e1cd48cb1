# shellcheck shell=sh disable=SC2154
# Runs the script `body` on the host, and reports its exit code. `wrapper.rs` defines `report`, `write_files`, $token,
# $seconds and $exclusive. The end of ssh does not end a command, so the end of standard input does here.

# Prints the living processes of the command's session, and those that have left it but have its mark.
left() {
    grep -lE -e "^[0-9]+ \(.*\) [^Z] [0-9]+ [0-9]+ $pid " -e "HEARSAY_TASK=ssh-$token" \
        /proc/[0-9]*/stat /proc/[0-9]*/environ | cut -d/ -f3 | sort -u
}

# Fails if a process outlives SIGKILL.
# shellcheck disable=SC2046,SC2086
stop() {
    begin=$(date +%s)
    # The first process may not have its session yet.
    kill -s TERM "$pid" $(left)
    while pids=$(left) && [ -n "$pids" ]; do
        waited=$(($(date +%s) - begin))
        [ "$waited" -le 13 ] || return 1
        [ "$waited" -le 10 ] || kill -s KILL $pids
        sleep 0.1 || sleep 1
    done
}

finish() {
    rm -rf "$dir"
    report "$1"
    exit
}

main() {
    # The lock of exclusive orders is that of the login's folder. It lasts until this shell ends.
    exec 2>/dev/null 3<&0
    if [ "$exclusive" ]; then exec 4<.; else exec 4</dev/null; fi
    dir=$(mktemp -d /dev/shm/hearsay-ssh.XXXXXX || mktemp -d /tmp/hearsay-ssh.XXXXXX) || finish full
    (umask 077 && cd "$dir" && write_files) || finish full
    env -i PATH="$PATH:/usr/local/sbin:/usr/sbin:/sbin" LANG=C.UTF-8 HOME="$HOME" HEARSAY_TASK="ssh-$token" \
        setsid timeout -k 10 "$seconds" sh "$dir/body" "$dir" </dev/null 2>&1 3<&- &
    pid=$!
    trap '' HUP PIPE
    { read -r _ <&3; true >"$dir/stopping"; stop; } >/dev/null 4<&- &
    watcher=$!
    wait "$pid"
    code=$?
    if [ -e "$dir/stopping" ]; then wait "$watcher" || code=left; else kill "$watcher"; fi
    finish "$code"
}

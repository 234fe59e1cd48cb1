# shellcheck shell=sh disable=SC2154
# Runs the script `body` on the host, and reports its exit code. `wrapper.rs` defines `report`, `write_files`, $token,
# $seconds, $exclusive and $bytes. The end of ssh does not end a command, so the end of standard input does here.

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

# Reads the file `content` from standard input. It is sent only after the report, or the shell would read it.
receive() {
    free=$(df -Pk "$dir" | { read -r _ && read -r _ _ _ free _ && echo "$free"; })
    # Some room stays for the host's own programs. If df fails, writing finds a full disk.
    if [ "$free" -lt $((bytes / 1024 + 8192)) ]; then finish full; fi
    begin=$(date +%s)
    (report send && umask 077 && exec timeout "$seconds" head -c "$bytes" >"$dir/content")
    [ $? != 1 ] || finish full
    seconds=$((seconds + begin - $(date +%s)))
    if [ "$(stat -c %s "$dir/content")" != "$bytes" ] || [ "$seconds" -le 0 ]; then finish short; fi
}

main() {
    # The lock of exclusive orders is that of the login's folder. It lasts until this shell ends.
    exec 2>/dev/null 3<&0
    if [ "$exclusive" ]; then exec 4<.; else exec 4</dev/null; fi
    if [ "$bytes" ]; then place=/var/tmp; else place=/dev/shm; fi
    dir=$(mktemp -d "$place/hearsay-ssh.XXXXXX" || mktemp -d /tmp/hearsay-ssh.XXXXXX) || finish full
    (umask 077 && cd "$dir" && write_files) || finish full
    [ -z "$bytes" ] || receive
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

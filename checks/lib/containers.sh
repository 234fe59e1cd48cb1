# shellcheck shell=bash
# Hosts with systemd for a script that has read library.sh. It sets $kind, and optionally $set_up, a command for a host.

# hosts.sh has a `fail` of its own, which writes to standard output.
own_fail=$(declare -f fail)
# shellcheck source=/dev/null
. "$repository/packaging/hosts.sh"
eval "$own_fail"
declare kind repository name cache program port
has_docker || { skip "$0 needs Docker"; exit; }

# Runs a line of shell on a host: on HOST LINE
on() { docker exec "$name-$1" sh -c "$2"; }

# The same, but its output is only shown if it fails.
run() { on "$@" >"$1.out" 2>&1 || fail "$1: $2: $(cat "$1.out")"; }

export_root() {
    make_hosts "$1"
    docker create --name "$name-root" --label hearsay=1 "$name" >/dev/null
    docker export --output root.tar "$name-root"
    remove_hosts
}

# Starts the server, the repository's web server at $url, and hosts with these Debian packages.
start() {
    need busybox busybox-static
    cached "$kind" export_root "$1"
    docker import --change 'CMD ["/sbin/init"]' "$cache/$kind/root.tar" "$name" >/dev/null
    docker network create --label hearsay=1 "$name" >/dev/null
    local gateway
    gateway=$(docker network inspect --format '{{(index .IPAM.Config 0).Gateway}}' "$name")
    each add_host
    start_server "$gateway"
    mkdir -p built public files/{etc/hearsay,etc/systemd/system,usr/bin,usr/local/bin}
    busybox httpd -f -p "$gateway:$((port + 2))" -h public &
    # shellcheck disable=SC2034 # The scripts use it.
    url=http://$gateway:$((port + 2))
    ln "$program" files/usr/bin
    cp "$repository"/packaging/hearsay-{agent,host}.service files/etc/systemd/system
    cp "$repository/packaging/agent.toml" files/etc/hearsay
}

# Copies the folder `files` to a host, and adds the host as the guide does.
enrol() {
    docker cp --quiet files/. "$name-$1:/"
    await booted on "$1" 'systemctl is-system-running --wait 2>&1 | grep -qE "running|degraded" && echo booted'
    run "$1" "chmod -R +x /usr/local/bin && ${set_up:-true} && systemctl daemon-reload"
    run "$1" "$(hearsay host add "$1")"
}

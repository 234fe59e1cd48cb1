# shellcheck shell=bash disable=SC2154
# Enrolled hosts with systemd, for a script that has read cluster.sh. It may set $set_up, a command for a host.
# shellcheck source=checks/lib/hosts.sh
. "$repository/checks/lib/hosts.sh"

# Runs a line of shell on a host: on HOST LINE
on() { docker exec "$name-$1" sh -c "$2"; }

# The same, but its output is only shown if it fails.
run() { on "$@" >"$1.out" 2>&1 || fail "$1: $2: $(cat "$1.out")"; }

# Starts the server, the repository's web server at $url, and hosts with these Debian packages.
start() {
    make_hosts "$1"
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

# Downloads the packages that a host lacks for these into the current folder: download_for_hosts ARGUMENT_OF_APT...
download_for_hosts() {
    mkdir partial
    tar -xOf "$host_files" ./var/lib/dpkg/status >"$work/status"
    update_lists
    quietly apt-get -o "Dir::State::status=$work/status" -o "Dir::Cache::archives=$PWD" -o Debug::NoLocking=1 \
        install -y --download-only --no-install-recommends "$@"
}

# Copies the folder `files` to a host, and adds the host as the guide does.
enrol() {
    docker cp files/. "$name-$1:/"
    await booted on "$1" 'systemctl is-system-running --wait 2>&1 | grep -qE "running|degraded" && echo booted'
    run "$1" "chmod -R +x /usr/local/bin && ${set_up:-true} && systemctl daemon-reload"
    run "$1" "$(hearsay host add "$1")"
}

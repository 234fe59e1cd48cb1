#!/usr/bin/env bash
# Clients of ZooKeeper, Redis and PostgreSQL lose no write while three hosts are patched, restored and rebooted.
# programs: hearsay
# needs: docker apt:jq apt:strip=binutils apt:busybox=busybox-static apt:redis-cli=redis-tools
# minutes: 25
# shellcheck source=checks/patching/stock.sh
. "$(dirname "${BASH_SOURCE[0]}")/../patching/stock.sh"
# shellcheck source=checks/services/members.sh
. "$repository/checks/services/members.sh"

provide apt:psql=postgresql-client

export REDIS_PASSWORD=redis-secret POSTGRES_PASSWORD=postgres-secret
services=(zk cache db)
# With this pace, only the services keep the hosts from changing at once.
quick=(--on all --parallel 0 --soak 0s --ready 5m)
command_seconds=3000

# ---- set-up ----

# ZooKeeper needs about 150 packages. It gets the lowest version of any suite, so that there may be a newer one, and its
# dependencies get no security updates yet.
image_set_up="echo 'deb http://deb.debian.org/debian-security $suite-security main' >>/etc/apt/sources.list
    apt-get update
    version=\$(apt-cache madison zookeeper | awk 'END { print \$3 }')
    apt-get install -y --no-install-recommends -t $suite -o Dpkg::Options::=--force-unsafe-io \
        zookeeper=\$version libzookeeper-java=\$version"

prepare_host() {
    # Without the right to reboot this machine, a container's `reboot` only ends the container. Docker starts it again.
    docker update --restart always "$name-$1" >/dev/null

    # With these options, a small server needs less CPU time to start.
    run "$1" "umask 077; printf '%s\\n' REDIS_PASSWORD=$REDIS_PASSWORD POSTGRES_PASSWORD=$POSTGRES_PASSWORD \
        'JAVA_TOOL_OPTIONS=-XX:TieredStopAtLevel=1 -XX:+UseSerialGC' >/etc/hearsay/services.env"
}

add_services() {
    local flags=(--on all --env-file /etc/hearsay/services.env --soak 0s)
    succeeds "redis-server=$(oldest h1 redis-server)" --apt --on all --canary 3 --parallel 0 --soak 0s
    redis_update=$id

    operate SUCCESSFUL add zk --stack zookeeper --set heap=64m "${flags[@]}"
    operate SUCCESSFUL add cache --stack redis --set port=16379 "${flags[@]}"
    operate SUCCESSFUL add db --stack postgres --set synchronous_standbys=1 "${flags[@]}"
    each add_security
}

# ---- observations ----

states() { for service in "${services[@]}"; do status "$service" '.members[].state'; done | sort -u; }
boots() { for host in "${hosts[@]}"; do docker inspect --format '{{.RestartCount}}' "$name-$host"; done | xargs; }

# Prints the members of a host that use a deleted library or Java archive.
stale_members() {
    # shellcheck disable=SC2016 # The host's shell expands it.
    on "$1" 'for unit in /sys/fs/cgroup/system.slice/hearsay-service-*; do
        for pid in $(cat "$unit/cgroup.procs"); do cat /proc/$pid/maps; ls -l /proc/$pid/fd; done 2>/dev/null |
            grep -q " /usr/.*(deleted)" && echo "${unit##*/}"; done'
}

packages() { on "$1" 'dpkg-query --show' | cksum; }

# Prints a text that changes if h1 or h2 restarts a member or changes a package. Each start of a unit has a random id.
fingerprint() {
    for host in h1 h2; do
        on "$host" "systemctl show --property InvocationID 'hearsay-service-*'" | sort
        packages "$host"
    done
}

# Prints the host that the last patch has changed last.
last_host() { awk '$2 == "installing" { host = $1 } END { print host }' update.out; }

start_clients() {
    local kind service first_port servers
    await healthy states
    while read -r kind service first_port; do
        mapfile -t servers < <(endpoints "$service" "$first_port")
        start_writing "$kind" --every 0.1 --ledger "$kind.ledger" "${servers[@]}"
    done <<<$'zookeeper zk 2181\nredis cache 16379\npostgres db 5432'
}

# Runs a command while clients write, and prints their verdicts.
under_load() {
    start_clients
    "$@"
    await healthy states
    stop_writing
}

# ---- checks ----

# A command exits with 1, and says this: is_refused TEXT ARGUMENT...
is_refused() {
    local status=0
    begin_as "${@:2}"
    wait "$updating" || status=$?
    cat update.out >>update.log
    [ "$status" = 1 ] || fail "expected exit code 1, got $status: $(cat update.log)"
    says "$1"
}

check_program() {
    is_refused 'the member of cache runs' update rollback "$redis_update"
    everywhere /usr/bin/redis-server on 'ls -L /usr/bin/redis-server'

    # The refusal has changed nothing, so it must not block later patches.
    quietly hearsay health
}

refuse_quorum() {
    local before
    before=$(fingerprint)

    is_refused 'zk cannot spare its member' patch apply zlib1g --restart-stale --no-refresh --on h1 --ready 10s
    is_refused 'zk cannot spare its member' reboot --rolling --on h1,h2 --ready 10s
    is "$before" fingerprint
}

check_quorum() {
    start_clients
    run h3 'systemctl stop hearsay-service-zk-server'
    refuse_quorum

    run h3 'systemctl start hearsay-service-zk-server'
    await healthy states
    stop_writing
}

check_security() {
    local before patch
    before=$(packages h1)

    echo 'during the patch:'
    under_load patches 0 SUCCESSFUL apply --security --restart-stale --no-refresh "${quick[@]}"
    patch=$id
    [ "$(packages h1)" != "$before" ] || { skip 'Debian has no security update today' && return; }
    # h1 has both primaries.
    is h1 last_host
    everywhere 0 on 'apt-get --simulate upgrade | grep -c "^Inst.*-security"'
    everywhere '' stale_members

    echo 'during its rollback:'
    under_load patches 0 ROLLED_BACK rollback "$patch"
    everywhere "$before" packages
    everywhere '' stale_members
}

check_reboots() {
    local count
    count=$(boots | cut -d ' ' -f 1)

    echo 'during the patch with reboots:'
    under_load patches 0 SUCCESSFUL apply '*zookeeper*' 'redis-*' 'postgresql-*' --reboot=always "${quick[@]}"
    is "$((count + 1)) $((count + 1)) $((count + 1))" boots
    everywhere 0 on 'apt-get --simulate upgrade | grep -cE "^Inst (zookeeper|redis|postgresql)"'

    echo 'during a rolling reboot:'
    under_load quietly hearsay reboot --rolling "${quick[@]}"
    is "$((count + 2)) $((count + 2)) $((count + 2))" boots
}

check_overruled() {
    local before
    read -ra before < <(boots)
    run h3 'systemctl stop hearsay-service-zk-server'

    quietly hearsay reboot --rolling --ignore-services --on h1 --soak 0s --ready 5m
    is "$((before[0] + 1)) ${before[*]:1}" boots

    run h3 'systemctl start hearsay-service-zk-server'
    await healthy states
}

start_stock
each prepare_host
add_services
checks \
    program 'the rollback of an update does not remove the program that a member runs' \
    quorum 'with one ZooKeeper server down, neither a patch nor a reboot touches another' \
    security "Debian's security updates are installed and rolled back, and each stale member restarts" \
    reboots "the servers' own packages are patched, and the hosts reboot one at a time" \
    overruled 'with --ignore-services, a host reboots although the quorum needs it, and the service recovers'

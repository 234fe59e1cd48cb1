#!/usr/bin/env bash
# ZooKeeper and Redis on three containers with systemd and apt.
# programs: hearsay
# needs: docker apt:jq apt:strip=binutils apt:busybox=busybox-static apt:apt-ftparchive=apt-utils
# minutes: 9
# shellcheck source=checks/services/members.sh
. "$(dirname "${BASH_SOURCE[0]}")/members.sh"
# shellcheck source=checks/lib/containers.sh
. "$repository/checks/lib/containers.sh"

# Fills the current folder with the packages that a new host lacks.
download() {
    download_for_hosts zookeeper default-jre-headless redis-server
    apt-ftparchive packages . >Packages
}

user_of() { on "$1" "ps -o user:20= -p \$(systemctl show -P MainPID hearsay-service-$2)"; }

check_zookeeper() {
    operate SUCCESSFUL add zk --stack zookeeper --on all --set client_port=12181 --set heap=64m
    everywhere zookeeper user_of zk-server
    zookeeper_under_load

    run h1 'systemctl kill --signal KILL hearsay-service-zk-server'
    await 1 on h1 'systemctl show -P NRestarts hearsay-service-zk-server'
    await "$quorum" details zk
    docker restart "$name-h2" >/dev/null
    await zookeeper user_of h2 zk-server
    all_connected
    await "$quorum" details zk

    operate SUCCESSFUL shrink zk --on h3
    is '' on h3 'pgrep java; ls /etc/systemd/system | grep zk'
    operate SUCCESSFUL grow zk --role server=h3 --soak 0s
    await "$quorum" details zk

    operate SUCCESSFUL stop zk
    docker restart "$name-h2" >/dev/null
    await running on h2 'systemctl is-system-running'
    all_connected
    everywhere '' on 'pgrep java'
    operate SUCCESSFUL start zk
    operate SUCCESSFUL rm zk
    everywhere storage on 'pgrep java; ls /var/lib/hearsay/agent/services/zk/server; ls /etc/systemd/system | grep zk'
}

check_redis() {
    operate SUCCESSFUL add cache --stack redis --on all --set port=16379 --soak 0s
    is PONG on h1 "redis-cli -h h1 -p 16379 -a $(hearsay service password cache) --no-auth-warning ping"
    is 1 on h1 'redis-cli -h h1 -p 16379 ping | grep -c NOAUTH'
    operate SUCCESSFUL rm cache

    export REDIS_PASSWORD="it's \"#1\" \\ \$x %h"
    echo "REDIS_PASSWORD=$REDIS_PASSWORD" >secrets
    quietly hearsay put secrets /etc/hearsay/cache.env --on all --mode 600
    operate SUCCESSFUL add cache --stack redis --on all --set port=16379 --env-file /etc/hearsay/cache.env \
        --old-data set-aside
    is redis user_of h1 cache-primary
    everywhere 1 on 'pgrep -c redis'
    redis_under_load
    operate SUCCESSFUL rm cache
}

keys() { on "$1" "redis-cli -h $1 -p 16379 -a secret --no-auth-warning ${2:-dbsize}"; }

check_restart() {
    local storage=/var/lib/hearsay/agent/services/kept/primary/storage unit=hearsay-service-kept-primary
    each run 'echo REDIS_PASSWORD=secret >/etc/hearsay/kept.env'
    operate SUCCESSFUL add kept --stack redis --on all --set port=16379 --env-file /etc/hearsay/kept.env --soak 0s
    run h1 "cp -a $storage /older"
    is OK keys h1 'set a 1'
    await 1 on h1 "systemctl show -P ExecStartPre $unit | grep -c guard"
    run h1 "systemctl kill --signal KILL $unit"
    await 1 on h1 "systemctl show -P NRestarts $unit"
    await 1 keys h1
    operate SUCCESSFUL start kept --soak 0s

    run h1 "systemctl kill --signal KILL $unit; rm -r $storage/*"
    await true status kept '.members[0].detail | contains("is lost")'
    run h1 "cp -a /older/. $storage"
    await true status kept '.members[0].detail | contains("would erase")'
    operate FAILED start kept
    is 1 keys h2
    run h1 "rm -r $storage/*"
    is OK keys h2 save
    on h2 "cat ${storage/primary/replica}/dump.rdb" |
        docker exec -i "$name-h1" sh -c "umask 077; cat >$storage/dump.rdb"
    operate SUCCESSFUL start kept --soak 0s
    everywhere 1 keys
    operate SUCCESSFUL rm kept
    everywhere '' on 'ls /etc/systemd/system | grep kept'
}

check_repair() {
    local storage=/var/lib/hearsay/agent/services/shared/bare/storage
    mkdir -p stack/scripts stack/templates
    printf '%s\n' 'format = 3' 'name = "shared"' 'version = "1"' 'settings.word = "one"' \
        '[[role]]' 'name = "bare"' 'user = "nobody"' 'stop_signal = "SIGUSR1"' >stack/stack.toml
    echo '{{ settings.word }}' >stack/templates/word.j2
    cat >stack/scripts/run.sh <<'EOS'
cd "$HEARSAY_STORAGE"
sh -c 'trap "echo child >>signals" USR1 TERM; while :; do sleep 0.1; done' &
trap 'sleep 1; echo main >>signals; exit' USR1
while :; do sleep 0.1; done
EOS
    cat >stack/scripts/check.sh <<'EOS'
cat "$HEARSAY_CONFIG/word"
EOS
    quietly hearsay stack add stack
    operate SUCCESSFUL add shared --stack shared --on all --soak 1s

    operate SUCCESSFUL stop shared --on h2
    is main on h2 "cat $storage/signals"
    operate SUCCESSFUL set shared word=two --soak 1s
    docker restart "$name-h2" >/dev/null
    await running on h2 'systemctl is-system-running'
    all_connected
    operate SUCCESSFUL start shared --soak 0s
    is '' on h2 'pgrep -u nobody; ls /etc/systemd/system | grep shared'

    operate SUCCESSFUL start shared --on h2 --soak 0s
    await 'healthy two, healthy two, healthy two' details shared
    operate SUCCESSFUL rm shared
}

role() { keys "$1" role | sed -n 1p; }

check_promotion() {
    local guard='systemctl show -P ExecStartPre hearsay-service-pair-primary | grep -c status=1'
    each run 'echo REDIS_PASSWORD=old >/etc/hearsay/pair.env'
    operate SUCCESSFUL add pair --stack redis --on all --set port=16379 --env-file /etc/hearsay/pair.env --soak 0s
    # A member that crashes returns with the password that it had.
    each run 'echo REDIS_PASSWORD=secret >/etc/hearsay/pair.env'
    run h2 'systemctl kill --signal KILL hearsay-service-pair-replica'
    await 1 on h2 'systemctl show -P NRestarts hearsay-service-pair-replica'
    await 'healthy primary of 2, healthy replica, healthy replica' details pair
    operate SUCCESSFUL restart pair --soak 0s
    is OK keys h1 'set a 1'

    operate SUCCESSFUL promote pair h2 --soak 0s
    docker restart "$name-h2" >/dev/null
    await master role h2
    all_connected
    await 'healthy primary of 2, healthy replica, healthy replica' details pair
    is 1 keys h2
    grep -q 'MASTER MODE enabled' <<<"$(hearsay service logs pair --on h2)" || fail 'the log lacks the promotion'
    operate SUCCESSFUL promote pair h1 --soak 0s

    run h1 'systemctl disable hearsay-host'
    docker kill "$name-h1" >/dev/null
    await 2 connected
    operate SUCCESSFUL promote pair h3 --soak 0s --accept-loss
    is OK keys h3 'set b 2'
    docker start "$name-h1" >/dev/null
    await 1 on h1 "$guard"
    is '' on h1 'pgrep redis'
    run h1 'systemctl enable --now hearsay-host'
    await 'healthy primary of 2, healthy replica, healthy replica' details pair
    everywhere 2 keys

    operate SUCCESSFUL shrink pair --on h1
    is '' on h1 'pgrep redis; ls /etc/systemd/system | grep pair'
    operate SUCCESSFUL rm pair
    everywhere '' on 'pgrep redis; ls /etc/systemd/system | grep pair'
}

check_named_secret() {
    local healthy='healthy primary of 2, healthy replica, healthy replica'
    echo first-password | quietly hearsay secret set named-password
    operate SUCCESSFUL add named --stack redis --on all --set port=16379 --soak 0s \
        --secret REDIS_PASSWORD=named-password
    is OK on h1 'redis-cli -h h1 -p 16379 -a first-password --no-auth-warning set a 1'

    # After a crash and after a reboot, a member returns with the value that it had.
    echo secret | quietly hearsay secret set named-password
    run h2 'systemctl kill --signal KILL hearsay-service-named-replica'
    await 1 on h2 'systemctl show -P NRestarts hearsay-service-named-replica'
    docker restart "$name-h3" >/dev/null
    await running on h3 'systemctl is-system-running'
    all_connected
    await "$healthy" details named
    await 1 on h3 'redis-cli -h h3 -p 16379 -a first-password --no-auth-warning dbsize'

    # Every user of a host can read the properties of a unit.
    everywhere 0 on "systemctl show 'hearsay-service-named-*' | grep -c first-password"

    operate SUCCESSFUL restart named --soak 0s
    await "$healthy" details named
    everywhere 1 keys
    operate SUCCESSFUL rm named
}

start procps
cached services-packages download
cp -a "$cache/services-packages/." public
mkdir -p files/etc/apt
echo "deb [trusted=yes] $url ./" >files/etc/apt/sources.list
each enrol
all_connected
checks zookeeper 'a client loses no write; members run as their user, and return after a crash and a reboot' \
    redis 'a primary and its replicas, with a password from a file, lose no write' \
    restart 'systemd restarts a crashed primary, but none that is empty or older' \
    repair 'a shared script runs, only its main process gets the stop signal, and a reboot keeps a member down' \
    promotion 'roles and passwords outlast crashes and reboots, and a deposed primary does not start' \
    named_secret 'a member keeps its named secret through a crash and a reboot, and gets a new one with a restart'

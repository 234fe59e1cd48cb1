#!/usr/bin/env bash
# Services in a demo, with Debian's ZooKeeper and Redis.
# programs: hearsay
# needs: namespaces apt:jq apt:curl apt:redis-cli=redis-tools apt:java=default-jre-headless
# needs: apt:/usr/share/java/zookeeper.jar=zookeeper
# minutes: 5
# shellcheck source=checks/services/members.sh
. "$(dirname "${BASH_SOURCE[0]}")/members.sh"

remove_hosts() { [ ! -e demo ] || hearsay demo down; }
after_check() { remove_hosts; }

check_commands() {
    quietly hearsay demo up 3
    quietly hearsay service add zk --stack zookeeper --on h1,h2,h3 --set client_port=12181 --set heap=64m
    hearsay service status zk >status.log
    is 2 grep -c '^h. .* healthy  1 .*follower$' status.log
    is 1 grep -c '^h. .* healthy  1 .*leader$' status.log

    quietly hearsay service set zk tick_time=1000 --dry-run
    quietly hearsay service set zk tick_time=1000 --soak 2s
    ! hearsay service set zk heap=wrong >operation.log 2>&1 || fail 'a wrong heap was accepted'
    ! hearsay service set zk bind=192.0.2.1 >operation.log 2>&1 || fail 'a foreign address was accepted'
    quietly hearsay service revert zk 1 --soak 2s
    quietly hearsay service history zk
    quietly hearsay service rm zk
}

# The page's commands run from the top of the repository.
check_guide() {
    awk '/^```/ { inside = $0 == "```sh"; next } inside' "$repository/docs/control/stacks.md" >guide.sh
    (cd "$repository" && PATH=$work:$PATH "${inside[@]}" bash -e -o pipefail "$work/guide.sh") >guide.log 2>&1 ||
        fail 'a command of the page has failed'
    grep -qx 'Welcome from h3' guide.log || fail 'the example does not greet'
}

check_zookeeper() {
    quietly hearsay demo up 3
    operate SUCCESSFUL add zk --stack zookeeper --on all --set client_port=12181 --set heap=64m
    zookeeper_under_load
    operate SUCCESSFUL set zk client_port=13181 --soak 1s

    # With one member down, the other two must stay.
    kill -9 "$(pgrep -f "^java .*$work/demo/h3/")" "$(cat demo/h3/lock)"
    await unknown status zk '.members[2].state'
    hearsay service restart zk --skip-absent --ready 20s >operation.log 2>&1 && fail 'the quorum was given up'
    grep -q 'not safe to stop: a quorum needs 2 servers' operation.log || fail 'the reason is not the quorum'
    quietly hearsay demo up 3
    operate SUCCESSFUL start zk
    await "$quorum" details zk
}

check_redis() {
    quietly hearsay demo up 3
    if ! command -v redis-server >/dev/null; then
        operate FAILED add cache --stack redis --role primary=h1
        grep -q 'the package redis-server is missing, and a demo installs nothing' operation.log || fail 'no hint'
        operate SUCCESSFUL rm cache
    fi
    # The package redis-server would start a daemon, and is only a link to a program of redis-tools.
    mkdir -p redis && ln -sf "$(command -v redis-check-rdb)" redis/redis-server
    export REDIS_PASSWORD="it's \"#1\" \\ \$x"
    printf 'PATH=%s\nREDIS_PASSWORD=%s\n' "$work/redis:$PATH" "$REDIS_PASSWORD" >secrets
    operate SUCCESSFUL add cache --stack redis --on h1,h2 --set port=16379 --env-file "$work/secrets"
    operate SUCCESSFUL grow cache --role replica=h3
    redis_under_load
    hearsay demo down
    is '' "${inside[@]}" ss -Htln
}

isolate
cp "$original" "$program"
checks commands 'each command of a service' \
    guide 'the example of a stack' \
    zookeeper 'a client loses no write during changes and rollbacks, and the quorum stays' \
    redis 'a primary and its replicas, with a password, lose no write'

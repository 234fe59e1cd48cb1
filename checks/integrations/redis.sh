#!/usr/bin/env bash
# Jobs from Redis, as in docs/control/inbox.md, with redis-cli and Debian's Redis.
# Usage: redis.sh PROGRAM [SERVER], where SERVER replaces redis-server.
# programs: hearsay
# needs: apt:jq apt:openssl apt:redis-cli=redis-tools
# minutes: 2
# shellcheck source=checks/integrations/inbox.sh
. "$(dirname "${BASH_SOURCE[0]}")/inbox.sh"

cli() { redis-cli -p "$port" "$@"; }
send() { cli -x XADD hearsay:tasks "${2:-*}" job <<<"$1" >/dev/null; }
statuses() { cli XRANGE hearsay:status - + | grep '^{'; }
is() { [ "$(cli "${@:2}")" = "$1" ]; }

start_redis() {
    start redis "$server" --bind 127.0.0.1 --port "$port" --dir "$folder" --save '' --appendonly yes \
        --appendfsync always --tls-port "$tls_port" --tls-cert-file "$work/server.pem" \
        --tls-key-file "$work/server.key" --tls-auth-clients no
    redis=$pid
    eventually is PONG PING
}

check_guide() {
    send "$(counting_job early)"
    sleep 0.1
    guide inbox 2 -e "s/6379/$port/; s/^redis-cli/& -p $port/" >/dev/null
    contains "$(cli XREAD BLOCK 5000 STREAMS hearsay:status 0)" '"what":"host.'
    eventually status '.key == "k1" and .what == "job.ended" and .state == "SUCCESSFUL" and .job == 1'
    eventually is true HGET hearsay:host:h3 connected
    eventually is true HGET hearsay:host:h3 alive
    cli HGET hearsay:host:h3 facts | jq -e 'length > 0' >/dev/null
    [ "$(cli TTL hearsay:host:h3)" -gt 50 ] || fail 'the hash does not expire'
    ! status '.what == "refused"' || fail 'a message from before the first start was answered'
}

check_messages() {
    send '{"stage":'
    cli XADD hearsay:tasks '*' task '{}' >/dev/null
    send "{\"name\":\"$(head -c 1100000 /dev/zero | tr '\0' x)\"}"
    send '{"stage":[{"on":"h1","file":{"from":"/etc/hostname","to":"/tmp/never"}}]}'
    send '{"key":"k1","stage":[{"on":"all","exec":{"command":["uname","-s"]}}]}'
    send '{"key":"long","stage":[{"on":"h2","exec":{"command":["sleep","600"]}}]}'
    for text in 'not JSON' 'exactly one field' 'more than 1048576 bytes' 'from'; do refused "$text"; done
    eventually status '.key == "k1" and .what == "repeated" and .state == "SUCCESSFUL"'
    eventually is 2 ZRANGE hearsay:queue 0 -1

    echo 'FLUSHALL, after an ID from the future'
    send "$(counting_job future)" 9999999999999-0
    refused clock
    cli FLUSHALL >/dev/null
    send '{"cancel":2}'
    eventually status '.key == "long" and .what == "job.ended" and .state == "CANCELED"'
    eventually is demo HGET hearsay:host:h1 cluster
    eventually is 0 EXISTS hearsay:queue
    hearsay host rm h3
    within 20 is 0 EXISTS hearsay:host:h3
}

check_crashes() {
    for i in $(seq 60); do counting_job "n$i"; done | sed "s/.*/XADD hearsay:tasks * job '&'/" | cli >/dev/null
    kill_server
    quietly hearsay demo up 2
    eventually has_run n 5
    kill_server
    for i in $(seq 61 90); do send "$(counting_job "n$i")"; done
    quietly hearsay demo up 2
    stop "$redis"
    is_not_delayed
    start_redis
    ran_once n 90
    eventually all_ended 3 91
    ! grep -E 'early|future' "$work/login/ran" || fail 'a job has run that must not'
}

check_trimming() {
    local log=$work/login/demo/server.log
    ! grep 'trimmed or deleted' "$log" || fail 'a loss was reported, although all entries were read'
    cli XADD hearsay:tasks MAXLEN 1 '*' job "$(counting_job kept1)" >/dev/null
    ran_once kept 1
    kill_server
    for job in gone1 gone2 gone3 kept2; do
        cli XADD hearsay:tasks MAXLEN 1 '*' job "$(counting_job "$job")" >/dev/null
    done
    quietly hearsay demo up 2
    ran_once kept 2
    [ "$(grep -c 'trimmed or deleted' "$log")" = 1 ] || fail 'the loss was not reported once'
    contains "$(cat "$log")" '3 entries of hearsay:tasks'
}

check_login() {
    guide inbox-messages 2 -e "s/^redis-cli/& -p $port/; s/PASSWORD/se@cret/" >/dev/null
    quietly hearsay demo up 2 -- --redis "rediss://hearsay:se@cret@127.0.0.1:$tls_port/3" --redis-account admin
    eventually grep -q 'UnknownIssuer' "$work/login/demo/server.log"
    quietly hearsay demo up 2 -- --redis-account admin --inbox-max-age 1m \
        --redis "rediss://hearsay:se@cret@127.0.0.1:$tls_port/3?ca=$work/ca.pem&prefix=hearsay:b:"
    cli -n 3 XADD hearsay:b:tasks '*' job "$(counting_job tls1 tls)" >/dev/null
    ran_once tls 1
    contains "$(cli -n 3 XRANGE hearsay:b:status - +)" '"key":"tls"'
    eventually is true -n 3 HGET hearsay:b:host:h1 connected
    ! grep cret "$work/login/demo/server.log" || fail 'the log has the password'
    ! cli ACL LOG | grep -A 1 -x object | grep -vE '^(object|--|client.setinfo)$' || fail 'the user lacks rights'
}

check() {
    server=$1 port=$(free_port) tls_port=$(free_port) folder=$(mktemp -d -p "$work")
    step "$("$server" --version | cut -d ' ' -f 1-3)"
    start_redis
    for part in guide messages crashes trimming login; do
        echo "$part"
        "check_$part"
    done
    quietly hearsay demo down
    stop "$redis"
    rm "$work/login/ran"
}

# The package redis-server would start a daemon. It only adds this link.
ln -s "$(command -v redis-check-rdb)" "$work/bin/redis-server"
make_certificates
check "${2:-$work/bin/redis-server}"

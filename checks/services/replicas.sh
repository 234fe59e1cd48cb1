#!/usr/bin/env bash
# In a demo, no primary of Debian's Redis erases newer data.
# programs: hearsay
# needs: namespaces apt:jq apt:redis-cli=redis-tools
# minutes: 5
# shellcheck source=checks/services/members.sh
. "$(dirname "${BASH_SOURCE[0]}")/members.sh"

remove_hosts() { [ ! -e demo ] || quietly hearsay demo down; }
after_check() { remove_hosts && rm -rf saved; }

export REDISCLI_AUTH="it's \"#1\" \\ \$x"
add=(add c --stack redis --set port=16379 --env-file "$work/secrets" --old-data keep)
primary=demo/h1/services/c/primary/storage
replica=demo/h2/services/c/replica/storage

# Asks member N: cli N ARGUMENT...
cli() { "${inside[@]}" redis-cli -p $((16378 + $1)) "${@:2}"; }
# Sets 1,000 keys: fill N PREFIX VALUE
fill() { seq -f "SET $2%g $3" 1000 | cli "$1" >/dev/null; }
have() { for n in "${@:2}"; do await "$1" content "$n"; done; }
content() { echo "$(cli "$1" dbsize) $(cli "$1" get k1000)"; }
is_gone() { grep -qs . "/proc/$1/cmdline" || echo yes; }
end() { kill "$1" "$2" && await yes is_gone "$2"; }
crash() { end -9 "$(cli "$1" info | sed -n 's/^process_id:\([0-9]*\).*/\1/p')" && sleep 0.5; }
end_agents() { for each in "$@"; do end -15 "$(cat "demo/$each/lock")"; done; }
works() { operate SUCCESSFUL "$@" --soak 0s; }
said() { grep -qE "$1" operation.log || fail "the operation did not say '$1'"; }
refuses() { operate FAILED "${@:2}" --soak 0s && said "$1"; }
# Replaces the content of a storage: restore STORAGE [FILE...]
restore() { rm -rf "${1:?}"/* && { [ $# = 1 ] || cp -r "${@:2}" "$1"; }; }
# A folder has the files of Redis with so many keys: holds FOLDER COUNT
holds() {
    cp -r "$1" trial
    "${inside[@]}" redis/redis-server --dir trial --port 16387 --appendonly yes \
        --requirepass "$REDISCLI_AUTH" >/dev/null &
    await "$2" cli 9 dbsize
    cli 9 shutdown nosave
    wait $!
    rm -r trial
}

create() {
    quietly hearsay demo up 3
    works "${add[@]}" --on all
    fill 1 k old
    have '1000 old' 2 3
}

check_ordinary() {
    create
    works stop c
    works start c
    crash 1
    works start c
    works restart c --force
    crash 3
    fill 1 k new
    cli 1 bgrewriteaof >/dev/null
    works set c maxmemory=100mb
    "${inside[@]}" redis-cli -p 16379 -r 100000 -i 0.002 incr counter >/dev/null 2>&1 &
    sleep 7
    crash 1
    works start c
    operate ROLLED_BACK set c conf.loadmodule=/missing.so
    have '1001 new' 1 2 3
    works rm c
    works "${add[@]}" --on h1,h2
    works grow c --role replica=h3 --old-data keep
    crash 2
    cli 1 flushall >/dev/null
    works stop c
    works start c
    have '0 ' 1 2 3
    is '' find demo -name 'set-aside-*'
}

check_empty() {
    create
    crash 1
    rm -r demo/h1/services
    refuses 'replica on h[23] has data' start c
    refuses 'hearsay service promote c h2' start c --force
    end_agents h3
    await 2 connected
    refuses 'could overrule data on h3' start c --accept-loss --skip-absent
    have '1000 old' 2 3
    quietly hearsay demo up 3
    works start c --accept-loss
    have '0 ' 1 2 3
    cli 1 set k1000 new >/dev/null
    # Replication is asynchronous, and a replica that is stopped before it has the key has nothing to set aside.
    have '1 new' 2 3
    works stop c
    restore "$primary"
    works start c --accept-loss
    holds "$replica/set-aside-1" 1000
    holds "$replica/set-aside-2" 1
}

promote() { crash 1 && cli 2 replicaof no one >/dev/null && fill 2 more new; }

check_promoted() {
    create
    promote
    refuses 'replica on h2 has newer' set c maxmemory=200mb
    refuses 'replica on h2 has newer' restart c
    crash 2
    refuses 'replica on h2 has newer' start c
    works stop c
    restore "$primary" "$replica"/*
    works start c
    have '2000 old' 1 2 3
    promote
    works set c maxmemory=200mb --accept-loss
    holds "$replica/set-aside-1" 2000
}

check_older() {
    create
    cp -r "$primary" saved
    fill 1 k new
    crash 1
    restore "$primary" saved/*
    refuses 'replica on h[23] has newer' start c
    have '1000 new' 2 3
    works stop c
    refuses 'replica on h[23] has newer' start c
    works start c --accept-loss
    have '1000 old' 1 2 3
}

check_roles() {
    create
    works rm c
    refuses 'the primary on h2 is empty' "${add[@]}" --role primary=h2 --role replica=h1,h3
    restore demo/h2/services/c/primary/storage "$replica"/*
    works "${add[@]}" --role primary=h2 --role replica=h1,h3
    have '1000 old' 1 2 3
}

check_snapshot() {
    create
    cli 1 save >/dev/null
    cp "$primary/dump.rdb" .
    fill 1 more new
    works stop c
    cp dump.rdb "$primary"
    refuses 'would ignore' start c
    restore "$primary" dump.rdb
    refuses 'replica on h[23] has newer' start c
    works start c --accept-loss
    works restart c
    have '1000 old' 1 2 3
    holds "$replica/set-aside-1" 2000
    works stop c
    rm -r "$primary/appendonlydir"
    works start c
    have '1000 old' 1 2 3
}

# The client loses MULTI, as it does when the server starts to listen between two commands.
check_probe() {
    printf '#!/bin/sh\nsed -u /^MULTI$/d | %s "$@"\n' "$(command -v redis-cli)" >redis/redis-cli
    chmod +x redis/redis-cli
    quietly hearsay demo up 3
    works "${add[@]}" --on all
    await_text 'cmdstat_set' cli 1 info commandstats
    is '' cli 1 keys '*'
    await_text 'rdb_changes_since_last_save:0' cli 1 info persistence
    rm redis/redis-cli
}

isolate
cp "$original" "$program"
mkdir redis && ln -s "$(command -v redis-check-rdb)" redis/redis-server
printf 'PATH=%s\nREDIS_PASSWORD=%s\n' "$work/redis:$PATH" "$REDISCLI_AUTH" >secrets
checks ordinary 'crashes, lagging replicas, a rollback and FLUSHALL cause no refusal' \
    empty 'an empty primary is refused, and each --accept-loss sets the data aside' \
    promoted 'the writes of a promoted replica stay' \
    older 'a primary with as many keys, but older ones, is refused' \
    roles 'a service that is added again with other roles keeps its data' \
    snapshot 'a restored snapshot is loaded or refused' \
    probe 'a health check that reconnects writes no key'

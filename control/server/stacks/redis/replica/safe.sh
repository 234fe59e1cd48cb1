#!/bin/bash
# Safe: the primary accepts writes without this replica.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/lib.sh" && . "$HEARSAY_CONFIG/env" && . "$HEARSAY_STACK/redis.sh"

query "${PRIMARY[@]}" 'CONFIG GET min-replicas-to-write' || exit 0
needed=$(replicas_needed)
good=$(field min_slaves_good_slaves)
[ -n "$good" ] || exit 0

# The primary calls a replica good for min-replicas-max-lag after its host has died. One that lives acknowledges every
# second, so after two seconds only such a one has a lag of at most 1.
if ((good >= needed)); then
    sleep 2
    query "${PRIMARY[@]}" || fail 'the primary has stopped responding'
    good=$(field 'slave[0-9]*' | grep -cE 'state=online,.*lag=[01](,|$)') || true
fi

((good <= needed)) || exit 0

reason="min-replicas-to-write is $needed, and the primary has only $good replicas"
if [[ -n ${REPLICA_COUNT:-} ]] && ((good >= REPLICA_COUNT)); then never_safe "$reason"; fi
fail "$reason"

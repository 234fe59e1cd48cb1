#!/bin/bash
# Healthy: it is a primary, and accepts writes. Redis examines a write as it queues it, so none has to run.
# shellcheck source=/dev/null disable=SC2154
. "$HEARSAY_STACK/lib.sh" && . "$HEARSAY_CONFIG/env" && . "$HEARSAY_STACK/redis.sh"
# The client reconnects between commands, so a starting server can miss MULTI. This write changes nothing if it runs.
read_info MULTI 'SETRANGE hearsay:check 0 ""' DISCARD 'ACL LIST' 'CONFIG GET min-replicas-to-write'
save_users || true
[ "$(field role)" = master ] || fail 'it has become a replica'
[ "$(field aof_last_write_status)" = ok ] || fail 'it cannot write its append-only file'
case $(grep -m 1 -oE '^(MISCONF|OOM|NOREPLICAS)' <<<"$info") in
MISCONF) fail 'it refuses writes, since it cannot save a snapshot: see its log' ;;
OOM) fail 'it refuses writes, since it has reached maxmemory' ;;
NOREPLICAS)
    # Within an operation, the replicas may start only after this check.
    [[ -n ${HEARSAY_OPERATION:-} && $(replicas_needed) -le ${#REPLICAS[@]} ]] ||
        fail "it refuses writes, since min-replicas-to-write is $(replicas_needed)"
    ;;
esac
echo "primary of $(field connected_slaves)"

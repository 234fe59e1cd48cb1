#!/bin/bash
# A replica may have been promoted while this host was down. Then this member must accept no writes.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/lib.sh" && . "$HEARSAY_CONFIG/env" && . "$HEARSAY_STACK/redis.sh"
promoted=$(for replica in "${REPLICAS[@]}"; do
    read -r name address port <<<"$replica"
    { query "$address" "$port" && [ "$(field role)" = master ] && echo "$name"; } &
done | sed -n 1p)
[ -z "$promoted" ] || fail "the replica on $promoted has become a primary, and two would accept different writes"

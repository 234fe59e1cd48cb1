#!/bin/bash
# Safe: the other controllers form a quorum.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/lib.sh" && . "$HEARSAY_CONFIG/env" && . "$HEARSAY_STACK/kafka.sh"
others=$(replication --bootstrap-controller "$ENDPOINT" | current |
    awk -v id="$ID" '$1 != id && $4 != "Observer"' | wc -l)
[ "$others" -gt $((VOTERS / 2)) ] || fail "a quorum needs $((VOTERS / 2 + 1)) controllers, and $others others keep up"

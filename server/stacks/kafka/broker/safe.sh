#!/bin/bash
# Safe: all replicas of all partitions are in sync.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/lib.sh" && . "$HEARSAY_CONFIG/env" && . "$HEARSAY_STACK/kafka.sh"
behind=$(tool topics --bootstrap-server "$ENDPOINT" --describe --under-replicated-partitions)
[ -z "$behind" ] || fail "$(wc -l <<<"$behind") partitions are under-replicated"

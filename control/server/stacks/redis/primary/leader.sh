#!/bin/bash
# The primary changes last, unless it moves: then its replicas could not find it.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/lib.sh" && . "$HEARSAY_CONFIG/env" && . "$HEARSAY_STACK/redis.sh"
for name in bind port; do
    grep -qxF "$name $(started_with "$name")" "$HEARSAY_NEXT_CONFIG/redis.conf"
done

#!/bin/bash
# Healthy: it is a primary, and can save.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/lib.sh" && . "$HEARSAY_CONFIG/env" && . "$HEARSAY_STACK/redis.sh"
read_info
[ "$(field role)" = master ] || fail 'it has become a replica'
[ "$(field aof_last_write_status)" = ok ] || fail 'it cannot write its append-only file'
echo "primary of $(field connected_slaves)"

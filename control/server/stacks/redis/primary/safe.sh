#!/bin/bash
# Safe: a restart loses no data, and interrupts no first copy of a replica.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/lib.sh" && . "$HEARSAY_CONFIG/env" && . "$HEARSAY_STACK/redis.sh"
read_info
[ "$(field aof_enabled)" = 1 ] || fail 'its append-only file was switched off'
if field 'slave[0-9]*' | grep -v state=online >/dev/null; then fail 'a replica is still copying its data'; fi

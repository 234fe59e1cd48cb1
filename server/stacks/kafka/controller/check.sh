#!/bin/bash
# Healthy: it keeps up with the metadata log. Prints leader or follower.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/lib.sh" && . "$HEARSAY_CONFIG/env" && . "$HEARSAY_STACK/kafka.sh"
status=$(replication --bootstrap-controller "$ENDPOINT" | current | awk -v id="$ID" '$1 == id { print tolower($4) }')
[ -n "$status" ] || fail 'not part of a quorum'
echo "$status"

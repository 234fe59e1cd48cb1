#!/bin/bash
# Healthy: it serves requests, which needs a quorum. Prints leader, follower or standalone.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/lib.sh" && . "$HEARSAY_CONFIG/env"
response=$(ask "$ADDRESS" "$PORT" srvr) || fail "no response at $ADDRESS port $PORT"
mode=$(sed -n 's/^Mode: //p' <<<"$response")
[ -n "$mode" ] || fail 'not part of a quorum'
# Another ZooKeeper may have taken the port.
grep -qF "dataDir=$HEARSAY_STORAGE/" <<<"$(ask "$ADDRESS" "$PORT" conf)" || fail "another server has port $PORT"
echo "$mode"

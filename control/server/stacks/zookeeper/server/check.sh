#!/bin/bash
# Healthy: it is a member that serves reads and writes, which needs a quorum. Prints leader or follower.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/lib.sh" && . "$HEARSAY_CONFIG/env" && . "$HEARSAY_STACK/zookeeper.sh"
request() {
    local status=0
    response=$(ask "$ADDRESS" "$PORT" "$1") || status=$?
    [ "$status" != 124 ] || timed_out "no response in time at $ADDRESS port $PORT"
    [ "$status" = 0 ] || fail "no response at $ADDRESS port $PORT"
}
request srvr
mode=$(sed -n 's/^Mode: //p' <<<"$response")
[[ $mode =~ ^(leader|follower)$ ]] || fail 'not part of a quorum'
request conf
# Another ZooKeeper may have taken the port.
grep -qF "dataDir=$HEARSAY_STORAGE/" <<<"$response" || fail "another server has port $PORT"
grep -q "^server\.$ID=" <<<"$response" || fail 'not a member of the ensemble: repeat the grow or shrink that failed'
echo "$mode"

#!/bin/bash
# Safe: it runs no container, which a restart would kill.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/hadoop.sh"
running=$(jmx 'the node manager' "${WEB[@]}" service=NodeManager,name=NodeManagerMetrics ContainersRunning)
[ "$running" = 0 ] || fail "it runs ${running:-an unknown number of} containers"

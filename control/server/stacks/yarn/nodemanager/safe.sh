#!/bin/bash
# Safe: it runs no container, which a restart would kill. It gets no new ones meanwhile.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/nodemanager/drain.sh"

id=$(node_id)

if obstacle=$(drain "$id" 2>&1); then
    outlook='and gets no new ones: allow them more time with --ready'
else
    outlook="and cannot be drained: $obstacle"
fi

running=$(jmx 'the node manager' "${WEB[@]}" service=NodeManager,name=NodeManagerMetrics ContainersRunning)
[ "$running" = 0 ] || fail "it runs ${running:-an unknown number of} containers, $outlook"

# Only the resource manager knows of the containers that it has just granted.
if node=$(node_page "$id" 2>/dev/null); then
    granted=$(json_value numContainers <<<"$node")
    [ "${granted:-0}" = 0 ] || fail "it has been given $granted containers, $outlook"
fi

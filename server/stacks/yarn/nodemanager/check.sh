#!/bin/bash
# Healthy: its own health check passes, and the resource manager lists it as running.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/hadoop.sh"

info=$(http_get 'the node manager' "${WEB[@]}" /ws/v1/node/info)
[ "$(json_value nodeHealthy <<<"$info")" = true ] || fail 'its disks fail their check'

# Its containers run on without the resource manager, which it finds again only some time after a restart. So these
# failures have the code of a timeout: a change then still asks safe.sh before it stops this member.
id=$(json_value id <<<"$info")
node=$(http_get 'the resource manager' "${MANAGER[@]}" "/ws/v1/cluster/nodes/$id" 2>&1) ||
    timed_out "not known to be registered: $node"

state=$(json_value state <<<"$node")
[[ $state =~ ^(RUNNING|DECOMMISSIONING)$ ]] || timed_out "the resource manager lists it as ${state:-unknown}"

echo nodemanager

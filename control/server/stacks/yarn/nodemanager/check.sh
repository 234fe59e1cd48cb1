#!/bin/bash
# Healthy: its own health check passes, and the resource manager lists it as running.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/nodemanager/drain.sh"

info=$(http_get 'the node manager' "${WEB[@]}" /ws/v1/node/info)
[ "$(json_value nodeHealthy <<<"$info")" = true ] || fail 'its disks fail their check'

# Its containers run on without the resource manager, which it finds again only some time after a restart. So these
# failures have the code of a timeout: a change then still asks safe.sh before it stops this member.
id=$(json_value id <<<"$info")
node=$(node_page "$id" 2>&1) || timed_out "not known to be registered: $node"

state=$(json_value state <<<"$node")
[[ $state =~ ^(RUNNING|DECOMMISSIONING)$ ]] || timed_out "the resource manager lists it as ${state:-unknown}"

reason=$(end_expired_drain "$id" "$node" 2>&1) || timed_out "it gets no containers, since $reason"

if has_capacity "$node" || [ ! -e "$LEASE_FILE" ]; then echo nodemanager; else echo 'nodemanager, draining'; fi

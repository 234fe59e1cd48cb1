#!/bin/bash
# Gives Kafka's own topics more replicas, if they were created while there were too few brokers. Otherwise no broker
# could ever restart. The copying goes on in the background, and safe.sh waits for it.
# shellcheck source=/dev/null disable=SC2153,SC2154
. "$HEARSAY_STACK/lib.sh" && . "$HEARSAY_CONFIG/env" && . "$HEARSAY_STACK/kafka.sh"
. "$HEARSAY_STACK/broker/partitions.sh"

find_live_brokers "$ADDRESS" "$PORT" || fail "no response from $ENDPOINT"
[[ ,$live, == *,$ID,* ]] || fail 'not registered with the controllers, or fenced'

plan=$HEARSAY_ROOT/internal-replicas.json
list_replicas "$ENDPOINT" | awk '$1 ~ /^__(consumer_offsets|transaction_state|share_group_state)$/' |
    plan_replicas "$(rendered_factor)" >"$plan"

# The reassignment for the broker that joined before this one may still be running.
[ ! -s "$plan" ] ||
    tool 60 reassign-partitions --bootstrap-server "$ENDPOINT" --execute --additional --reassignment-json-file "$plan"

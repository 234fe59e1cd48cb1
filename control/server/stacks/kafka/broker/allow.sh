#!/bin/bash
# Refuses a start that may lose messages, and a change that safe.sh would end only after the controllers have restarted.
# shellcheck source=/dev/null disable=SC2153,SC2154
. "$HEARSAY_STACK/lib.sh" && . "$HEARSAY_CONFIG/env" && . "$HEARSAY_STACK/kafka.sh"
. "$HEARSAY_STACK/broker/partitions.sh"
. "$HEARSAY_STACK/broker/minimum.sh"

factor=$(rendered_factor)

if [[ $HEARSAY_OPERATION = start && -n ${HEARSAY_WITH_DATA:-} ]]; then
    emptied=$(count_emptied broker)
    [ "$emptied" -lt "$factor" ] ||
        require_accept_loss "$emptied of the brokers would start empty, and lose each partition that no other has"
fi

[[ -n $HEARSAY_RESTARTS && -n $HEARSAY_RUNNING && -z $HEARSAY_FORCE && $BROKERS = several ]] || exit 0

# The change may be the repair of a broker that does not respond.
. "$HEARSAY_RUNNING_CONFIG/env"
find_live_brokers "$ADDRESS" "$PORT" || exit 0
partitions=$(list_replicas "$ENDPOINT") || exit 0

# A lower minimum applies before the first broker stops. If a topic has a higher one of its own, safe.sh finds that.
ceiling=$(rendered_minimum "$HEARSAY_CONFIG")
[ "$ceiling" -lt "$(rendered_minimum "$HEARSAY_RUNNING_CONFIG")" ] || ceiling=32767

tight=$(awk -v ceiling="$ceiling" 'NF && split($4, list, ",") <= ($5 < ceiling ? $5 : ceiling)' <<<"$partitions")
[ -n "$(awk -v id="$ID" 'index("," $4 ",", "," id ",")' <<<"$tight")" ] || exit 0

# The plan is for all brokers, so that one command is enough.
plan=$HEARSAY_ROOT/replicas.json
wanted=$(awk -v most="$factor" '$5 + 1 > most { most = $5 + 1 } END { print most }' <<<"$tight")
plan_replicas "$wanted" <<<"$tight" >"$plan"

# The names come last, since a long reason is cut short.
remedy="on $HEARSAY_HOST, run \`kafka-reassign-partitions.sh --bootstrap-server $ENDPOINT --execute"
remedy+=" --reassignment-json-file $plan\`"
[ -s "$plan" ] || remedy='add a broker, lower min.insync.replicas, or use --force'
fail "topics lack the replicas for a restart: $remedy. They are $(name_topics <<<"$tight")"

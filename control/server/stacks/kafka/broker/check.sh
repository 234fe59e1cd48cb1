#!/bin/bash
# Healthy: it responds, and is a broker of this cluster that is not fenced. Kafka opens its port only once the
# controllers have admitted the new process, and exits when it cannot write to its storage.
# shellcheck source=/dev/null disable=SC2154
. "$HEARSAY_STACK/lib.sh" && . "$HEARSAY_CONFIG/env" && . "$HEARSAY_STACK/kafka.sh"
. "$HEARSAY_STACK/broker/minimum.sh"

# Prints how many of this broker's partitions have no leader, and how many have too few replicas in sync for acks=all.
describe_partitions() {
    local behind topics minimums
    behind=$(list_partitions "$ADDRESS" "$PORT" | awk '$1 == "partition" && $4 < $3') && [ -n "$behind" ] || return 0

    mapfile -t topics < <(cut -d ' ' -f 2 <<<"$behind" | uniq)
    minimums=$(list_minimums "$ADDRESS" "$PORT" "${topics[@]}") || minimums=

    awk '$1 == "minimum" { least[$2] = $3 }
        $1 == "partition" { if ($4 == 0) offline++; else if ($4 < least[$2]) refusing++ }
        END {
            if (offline) printf "; %d of its partitions %s offline", offline, (offline == 1 ? "is" : "are")
            if (refusing) printf "; too few replicas are in sync for writes to %d of its partitions", refusing
        }' <<<"$minimums"$'\n'"$behind"
}

# Prints the minimum that is in effect, if the files have another.
describe_minimum() {
    local values
    values=$(broker_minimum "$ADDRESS" "$PORT" "$ID") || return 0

    if [ "${values% *}" != "${values#* }" ]; then
        printf '; min.insync.replicas is %s in the cluster, and %s in its files' "${values% *}" "${values#* }"
    fi
}

brokers=
if ask_member list_brokers; then
    brokers=$response
    grep -qxF "broker $ID $ADDRESS $PORT" <<<"$brokers" || fail 'not registered with the controllers, or fenced'
else
    tool 20 broker-api-versions --bootstrap-server "$ENDPOINT"
    grep -qF "$ADDRESS:$PORT (id: $ID " <<<"$output" || fail 'not registered with the controllers, or fenced'
fi

# An operation must not succeed without it. But the broker serves, so the code is that of a timeout, with which a change
# still asks safe.sh.
if ! (apply_minimum "$brokers") && [ -n "${HEARSAY_OPERATION:-}" ]; then exit 124; fi

# Other brokers cause these problems, and a restart of this one would make them worse. So they are only details.
echo "broker$(describe_partitions)$(describe_minimum)"

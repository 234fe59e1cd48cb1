#!/bin/bash
# Safe: all replicas of all partitions are in sync, and each keeps its min.insync.replicas without this broker.
# shellcheck source=/dev/null disable=SC2153,SC2154
. "$HEARSAY_STACK/lib.sh" && . "$HEARSAY_CONFIG/env" && . "$HEARSAY_STACK/kafka.sh"
. "$HEARSAY_STACK/broker/minimum.sh"

# A single broker is exempt in an operation. After `grow`, only the files that follow know of the others.
if [[ $BROKERS = one && -z ${HEARSAY_MAINTENANCE:-} ]] && ! grep -qsx BROKERS=several "$HEARSAY_NEXT_CONFIG/env"; then
    exit 0
fi

# Kafka lists a dead broker as in sync until its session expires, after about 9 s. So each is asked itself.
require_other_brokers() {
    local id host port status silent

    if ! ask_member list_brokers; then
        tool 20 broker-api-versions --bootstrap-server "$ENDPOINT"
        silent=$(sed -n 's/ -> ERROR.*//p' <<<"$output" | head -n 1)
        [ -z "$silent" ] || fail "the broker $silent does not respond"
        return
    fi

    while read -r _ id host port; do
        [ "$id" != "$ID" ] || continue

        status=0
        list_brokers "$host" "$port" >/dev/null || status=$?
        [ "$status" = 0 ] || fail "the broker $id at $host port $port does not respond"
    done < <(grep '^broker ' <<<"$response")
}

# Prints the minimums of the brokers that would take over. During a change they differ, and the tool asks any one.
list_other_minimums() {
    local metadata topics id host port
    metadata=$(list_partitions "$ADDRESS" "$PORT") || return 0
    mapfile -t topics < <(awk '$1 == "partition" && !seen[$2]++ { print $2 }' <<<"$metadata")
    [ "${#topics[@]}" -gt 0 ] || return 0
    while read -r _ id host port; do
        [ "$id" = "$ID" ] || list_minimums "$host" "$port" "${topics[@]}" || true
    done < <(grep '^broker ' <<<"$metadata")
}

require_other_brokers
lower_minimum_early

minimums=$(list_other_minimums)
tool 45 topics --bootstrap-server "$ENDPOINT" --describe
verdict=0
reason=$(awk -v id="$ID" -f "$HEARSAY_STACK/broker/safe.awk" <<<"$output"$'\n'"$minimums") || verdict=$?
[[ $verdict = 0 || $verdict = 78 ]] || fail "$reason"

# The tool takes some seconds, in which a broker may have died.
require_other_brokers

[ "$verdict" = 0 ] || never_safe "$reason"

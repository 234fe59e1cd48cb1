#!/bin/bash
# Runs the broker, and ends a stop that could never finish.
# shellcheck source=/dev/null disable=SC2153,SC2154
. "$HEARSAY_STACK/lib.sh" && . "$HEARSAY_CONFIG/env" && . "$HEARSAY_STACK/kafka.sh"

# Data at the top of the storage tolerates no other folders. Kafka exits on lost+found, which fsck creates again when it
# needs it, and would take set-aside-N for a stray partition.
if [ "$data" = "$HEARSAY_STORAGE" ]; then
    rmdir "$data/lost+found" 2>/dev/null || true
    for folder in "$data"/lost+found "$data"/set-aside-*; do
        [ ! -d "$folder" ] || [ -e "$folder/partition.metadata" ] ||
            fail "Kafka would take $folder for a partition: move it out of the storage"
    done
fi

# Succeeds if a majority of the controllers responds, even if the response is not understood.
has_quorum() {
    local controller host port status responding=0

    for controller in "${CONTROLLERS[@]}"; do
        read -r _ host port <<<"$controller"
        status=0
        describe_cluster "$host" "$port" >/dev/null || status=$?
        if [ "$status" -le 1 ]; then responding=$((responding + 1)); fi
    done
    [ "$responding" -gt $((VOTERS / 2)) ]
}

is_stopping=
trap 'is_stopping=1' TERM
run &
broker=$!

status=0
[ -n "$is_stopping" ] || wait "$broker" || status=$?
[ -n "$is_stopping" ] || exit "$status"

# A broker waits five minutes for the controllers to approve its stop, so without a quorum it would be killed in the end
# anyway. Once it has the approval it closes its port, and then it gets all the time that it needs to save its logs.
kill "$broker" 2>/dev/null || true
next_look=$((SECONDS + 10))
while kill -0 "$broker" 2>/dev/null; do
    if [ "$SECONDS" -ge "$next_look" ]; then
        if ! has_quorum && list_brokers "$ADDRESS" "$PORT" >/dev/null; then
            echo 'no quorum of controllers can approve the stop, so the broker is killed' >&2
            kill -KILL "$broker" || true
        fi
        next_look=$((SECONDS + 5))
    fi
    sleep 0.1
done

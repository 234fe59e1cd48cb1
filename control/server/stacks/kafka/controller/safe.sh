#!/bin/bash
# Safe: the other controllers form a quorum.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/controller/quorum.sh"

# Returns whether a controller serves right now. A response that is not understood shows that too: serves HOST PORT
serves() {
    local response status=0
    response=$(describe_cluster "$1" "$2") || status=$?

    [ "$status" = 1 ] || grep -qxF "cluster $CLUSTER_ID" <<<"$response"
}

describe_replicas
keeping_up=$(voters_that_keep_up)

# A voter that has just died still seems to keep up, so each is asked itself.
others=0
for controller in "${CONTROLLERS[@]}"; do
    read -r id host port <<<"$controller"
    if [ "$id" != "$ID" ] && grep -q "^$id " <<<"$keeping_up" && serves "$host" "$port"; then
        others=$((others + 1))
    fi
done

[ "$others" -gt $((VOTERS / 2)) ] || fail "a quorum needs $((VOTERS / 2 + 1)) controllers, and $others others keep up"

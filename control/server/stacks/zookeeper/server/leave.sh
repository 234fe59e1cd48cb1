#!/bin/bash
# Removes a voter from the ensemble.
# shellcheck source=/dev/null disable=SC2153
. "$HEARSAY_STACK/lib.sh" && . "$HEARSAY_CONFIG/env" && . "$HEARSAY_STACK/zookeeper.sh"

# Prints the address and the client port of a server. The files lack those that leave later in this operation, but the
# ensemble's list has their address, and all ports of a server have the same offset: client_endpoint ID MEMBERS
client_endpoint() {
    local other line own address
    for other in "${OTHERS[@]}" "$ID $ADDRESS $PORT"; do
        [ "${other%% *}" != "$1" ] || { echo "${other#* }" && return; }
    done

    line=$(grep "^server\.$1=" <<<"$2")
    own=$(grep "^server\.$ID=" <<<"$2")
    address=${line#*=}
    address=${address%:*:*}
    echo "${address//[\[\]]/} $((PORT + ${line##*:} - ${own##*:}))"
}

# Prints how many of some servers serve requests: count_serving IDS MEMBERS
count_serving() {
    local serving=0 id address port
    for id in $1; do
        read -r address port <<<"$(client_endpoint "$id" "$2")"
        if serves "$id" "$address" "$port"; then serving=$((serving + 1)); fi
    done
    echo "$serving"
}

# The leader counts a server whose host has died for syncLimit ticks. It would accept a removal that leaves no quorum,
# and then stop serving. So the servers that stay are asked themselves: require_remaining_quorum MEMBERS
require_remaining_quorum() {
    local remaining needed serving deadline
    remaining=$(ids <<<"$1" | grep -vx "$HEARSAY_MEMBER_ID")
    needed=$(($(wc -l <<<"$remaining") / 2 + 1))

    # The removal before this one may have caused an election.
    deadline=$((SECONDS + 10))
    while serving=$(count_serving "$remaining" "$1") && [ "$serving" -lt "$needed" ]; do
        [ "$SECONDS" -lt "$deadline" ] || fail "without $HEARSAY_MEMBER_HOST, a quorum needs $needed servers, and" \
            "$serving of the rest serve requests. Repair the others, or take them out first"
        sleep 0.5
    done
}

for _ in 1 2 3; do
    members=$(await_members)
    grep -q "^server\.$HEARSAY_MEMBER_ID=" <<<"$members" || exit 0
    [ -n "${HEARSAY_FORCE:-}" ] || require_remaining_quorum "$members"
    objection=$(reconfig -remove "$HEARSAY_MEMBER_ID")
done
members=$(await_members)
! grep -q "^server\.$HEARSAY_MEMBER_ID=" <<<"$members" || fail "the ensemble keeps it: ${objection:-no reason given}"

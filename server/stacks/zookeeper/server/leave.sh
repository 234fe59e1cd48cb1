#!/bin/bash
# Removes a voter from the ensemble.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/lib.sh" && . "$HEARSAY_CONFIG/env" && . "$HEARSAY_STACK/zookeeper.sh"

# Prints how many of some servers serve requests. The files lack those that leave later in this operation, so they
# cannot be asked, and count too: count_serving IDS
count_serving() {
    local serving other id address port
    serving=$(wc -l <<<"$1")

    for other in "${OTHERS[@]}"; do
        read -r id address port <<<"$other"
        if grep -qx "$id" <<<"$1" && ! serves "$id" "$address" "$port"; then serving=$((serving - 1)); fi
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
    while serving=$(count_serving "$remaining") && [ "$serving" -lt "$needed" ]; do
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

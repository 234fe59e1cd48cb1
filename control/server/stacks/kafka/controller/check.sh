#!/bin/bash
# Healthy: it keeps up with the metadata log. Prints leader or follower. It waits for an election to end.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/controller/quorum.sh"

for _ in {1..10}; do
    describe_replicas
    refuse_observer

    status=$(voters_that_keep_up | sed -n "s/^$ID //p")
    if [ -n "$status" ] || [ "$SECONDS" -ge 8 ]; then break; fi
    sleep 0.5
done
[ -n "$status" ] || fail 'not part of a quorum'

note_stored_port
echo "$status"

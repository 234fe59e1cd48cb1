#!/bin/bash
# Refuses a repair or a change that could never finish.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/controller/quorum.sh"

# The metadata log knows a voter by the id of its storage, which an emptied one has lost.
if [[ " ${HEARSAY_WITH_DATA:-} " == *" $HEARSAY_HOST/controller "* && $HEARSAY_OPERATION = start ]]; then
    emptied=$(count_emptied controller)
    if [ $((VOTERS - emptied)) -le $((VOTERS / 2)) ] && [ -n "$(stored_port)" ]; then
        fail "since kraft.version=1 emptied controllers cannot vote, and the other $((VOTERS - emptied)) are no" \
            'majority: restore their storage from a backup'
    fi
fi

# A controller that is not part of a quorum restarts without safe.sh.
if [[ -n $HEARSAY_RESTARTS && -n $HEARSAY_RUNNING && -z $HEARSAY_FORCE && $VOTERS -le 2 ]]; then
    . "$HEARSAY_RUNNING_CONFIG/env"
    if response=$(describe_cluster "$ADDRESS" "$PORT") && grep -q '^leader ' <<<"$response"; then
        fail "a quorum of $VOTERS can spare no controller: use --force, which lets the service pause"
    fi
fi

#!/bin/bash
# Installs Java, and refuses a port or new voters with which the quorum could not form, before anything stops.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/controller/quorum.sh"

stored=$(stored_port)
if [ -n "$stored" ] && [ "$stored" != "$PORT" ]; then
    fail "since kraft.version=1, the other nodes look for this controller at port $stored, not $PORT:" \
        'keep controller_port as it was'
fi

# A static quorum lists its voters in this file. New voters are empty, and a majority of them would elect one of
# themselves without the data.
# shellcheck disable=SC2154
former=$(grep -so '"voterId"' "$data/__cluster_metadata-0/quorum-state" | wc -l) || true
if [ "$former" -gt 0 ] && [ $((2 * (VOTERS - former))) -gt "$VOTERS" ]; then
    fail "this controller's data is from a quorum of $former, and $((VOTERS - former)) new controllers would outvote" \
        "it: remove the service, and add it with the former controllers"
fi

install

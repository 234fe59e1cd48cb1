#!/bin/bash
# Installs Java, and refuses a port with which the quorum could not form, before anything stops.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/controller/quorum.sh"

stored=$(stored_port)
if [ -n "$stored" ] && [ "$stored" != "$PORT" ]; then
    fail "since kraft.version=1, the other nodes look for this controller at port $stored, not $PORT:" \
        'keep controller_port as it was'
fi

install

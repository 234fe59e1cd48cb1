#!/bin/bash
# Gives the node its capacity back, if safe.sh has drained it.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/nodemanager/drain.sh"

[ -e "$LEASE_FILE" ] || exit 0

id=$(node_id)
set_capacity "$id" "${CAPACITY[@]}"
rm -f "$LEASE_FILE"

#!/bin/bash
# The leader changes last, so that there is only one election.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/lib.sh" && . "$HEARSAY_CONFIG/env" && . "$HEARSAY_STACK/zookeeper.sh"
started_with() { sed -n "s/^$1=//p" "$CONFIG"; }
grep -qx 'Mode: leader' <<<"$(ask "$(started_with clientPortAddress)" "$(started_with clientPort)" srvr)"

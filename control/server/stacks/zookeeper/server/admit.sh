#!/bin/bash
# Makes this server a voter, once it has the data.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/lib.sh" && . "$HEARSAY_CONFIG/env" && . "$HEARSAY_STACK/zookeeper.sh"
members=$(members_at "$ADDRESS" "$PORT") || fail 'it has not reached the leader'
! grep -q "^server\.$ID=" <<<"$members" || exit 0
objection=$(put_members "$members" "$(rendered "$ID")")
await_members | grep "^server\.$ID=" >/dev/null || fail "${objection:-the ensemble did not add it}"

#!/bin/bash
# Starts from the members that the ensemble has now, so that new servers cannot form a quorum among themselves.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/lib.sh" && . "$HEARSAY_CONFIG/env" && . "$HEARSAY_STACK/zookeeper.sh"
rm -f "$CONFIG"*
members=$(members_of_others) || fail 'no other server is part of a quorum, without which none can join'
# Without a version it learns the list again from the leader.
configure "$(sed '/^version=/d' <<<"$members")"

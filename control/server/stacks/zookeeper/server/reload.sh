#!/bin/bash
# The ensemble has agreed on its members already. This tells it the addresses that have changed.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/lib.sh" && . "$HEARSAY_CONFIG/env" && . "$HEARSAY_STACK/zookeeper.sh"
# Without a quorum, each server takes them at its next start.
members=$(members_at "$ADDRESS" "$PORT") || exit 0
moved=$(for id in $(ids <<<"$members"); do rendered "$id" || true; done | grep -vixF "$members") || true
[ -z "$moved" ] || objection=$(put_members "$members" "$moved")
[ -z "${objection:-}" ] || fail "$objection"

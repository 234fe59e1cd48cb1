#!/bin/bash
# The active controller changes last, which costs one election. A quorum of one or two can spare no controller, and
# safe.sh should say so before the brokers restart.
# shellcheck source=/dev/null disable=SC2154
. "$HEARSAY_STACK/lib.sh" && . "$HEARSAY_CONFIG/env" && . "$HEARSAY_STACK/kafka.sh"
[ "$VOTERS" -gt 2 ] && ask_member describe_cluster && grep -q "^leader $ID " <<<"$response"

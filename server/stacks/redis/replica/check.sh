#!/bin/bash
# Healthy: it follows the primary.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/lib.sh" && . "$HEARSAY_CONFIG/env" && . "$HEARSAY_STACK/redis.sh"
read_info
[ "$(field master_link_status)" = up ] || fail 'no link to the primary'
echo replica

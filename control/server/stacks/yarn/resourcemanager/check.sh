#!/bin/bash
# Healthy: it has started.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/hadoop.sh"

info=$(http_get 'the resource manager' "${WEB[@]}" /ws/v1/cluster/info)
[ "$(json_value state <<<"$info")" = STARTED ] || fail 'not started'

echo active

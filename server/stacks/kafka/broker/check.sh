#!/bin/bash
# Healthy: it responds, and is one of the brokers of the cluster.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/lib.sh" && . "$HEARSAY_CONFIG/env" && . "$HEARSAY_STACK/kafka.sh"
brokers=$(tool broker-api-versions --bootstrap-server "$ENDPOINT")
grep -q "(id: $ID " <<<"$brokers" || fail 'not registered with the controllers'
echo broker

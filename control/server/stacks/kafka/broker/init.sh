#!/bin/bash
# Formats the storage. Beside members with data, it first makes sure that this broker will copy from them.
# shellcheck source=/dev/null disable=SC2153,SC2154
. "$HEARSAY_STACK/lib.sh" && . "$HEARSAY_CONFIG/env" && . "$HEARSAY_STACK/kafka.sh"
. "$HEARSAY_STACK/broker/partitions.sh"
. "$HEARSAY_STACK/broker/survivors.sh"

[ -z "${HEARSAY_WITH_DATA:-}" ] || let_survivors_lead
init

#!/bin/bash
# Runs the broker.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/lib.sh" && . "$HEARSAY_CONFIG/env" && . "$HEARSAY_STACK/kafka.sh"
run

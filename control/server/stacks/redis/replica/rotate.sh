#!/bin/bash
# Accepts the old and the new password, and at the end only its own.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/lib.sh" && . "$HEARSAY_CONFIG/env" && . "$HEARSAY_STACK/redis.sh"
rotate

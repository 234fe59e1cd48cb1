#!/bin/bash
# Nothing can take its place, but applications survive its restart.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/lib.sh"
sole_member 'it is the only resource manager, so no container starts while it is down'

#!/bin/bash
# Nothing can take its place.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/lib.sh"
sole_member 'it is the only namenode, so no file can be opened while it is down'

#!/bin/sh
# shellcheck source=/dev/null
. "$HEARSAY_CONFIG/env"
exec python3 -m http.server --bind "$ADDRESS" --directory "$HEARSAY_CONFIG/site" "$PORT"

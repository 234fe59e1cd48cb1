#!/bin/sh
# shellcheck source=/dev/null
. "$HEARSAY_CONFIG/env"
exec curl --noproxy '*' --fail --silent --show-error "http://$ADDRESS:$PORT/"

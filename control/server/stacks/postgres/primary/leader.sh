#!/bin/bash
# The primary changes last, except in a change that its standbys cannot make before it.
# shellcheck source=control/server/stacks/postgres/postgres.sh
. "$HEARSAY_STACK/postgres.sh"

[ -n "${HEARSAY_OPERATION:-}" ] || exit 0

next() { configured "$HEARSAY_NEXT_CONFIG" "$1"; }

# The standbys would look for the primary where it does not listen yet.
[ "$(next port)" = "$PORT" ] || exit 1

# The primary may need a standby for its commits only until it has changed.
(($(next_synchronous_standbys) >= SYNCHRONOUS_STANDBYS)) || exit 1

# A standby does not start with less of one of these than its primary has.
for name in "${!LIMITS[@]}"; do
    (($(next "$name") >= $(configured "$HEARSAY_CONFIG" "$name"))) || exit 1
done

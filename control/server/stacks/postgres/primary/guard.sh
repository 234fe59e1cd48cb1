#!/bin/bash
# A standby may have been promoted while this host was down, so silence is no permission to start. Standbys start
# without their primary, and therefore a service whose hosts have all rebooted comes back.
# shellcheck source=control/server/stacks/postgres/replication.sh
. "$HEARSAY_STACK/replication.sh"

is_confirmed_by_majority ||
    fail "$confirmed standbys confirm that this member is still the primary, and $needed must: bring them back, or" \
        "run \`hearsay service start $HEARSAY_SERVICE\`"

#!/bin/bash
# Creates an empty database, unless a standby has the real one.
# shellcheck source=server/stacks/postgres/replication.sh
. "$HEARSAY_STACK/replication.sh"

refuse() {
    fail "the standby on $1 has data, and this primary would be empty: use that data with" \
        "\`hearsay service promote $HEARSAY_SERVICE $1\`, or stop the service before you start it empty"
}
for_responding refuse "${PEERS[@]}"

# check.sh sets the password. The two methods only matter to somebody who starts a backup of this data by hand.
create_data "$BIN/initdb" --username=postgres --encoding=UTF8 --locale="$LOCALE" --data-checksums \
    --auth-local=peer --auth-host=scram-sha-256 --no-instructions --pgdata

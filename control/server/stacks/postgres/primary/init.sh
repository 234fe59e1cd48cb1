#!/bin/bash
# Creates an empty database. Hearsay does not run this while a standby has data.
# shellcheck source=control/server/stacks/postgres/data.sh
. "$HEARSAY_STACK/data.sh"

# check.sh sets the password. The two methods only matter to somebody who starts a backup of this data by hand.
create_data "$BIN/initdb" --username=postgres --encoding=UTF8 --locale="$LOCALE" --data-checksums \
    --auth-local=peer --auth-host=scram-sha-256 --no-instructions --pgdata

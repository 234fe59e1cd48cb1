#!/bin/bash
# Safe: a restart interrupts no copy of the data, and the primary will accept writes again afterwards.
# shellcheck source=control/server/stacks/postgres/replication.sh
. "$HEARSAY_STACK/replication.sh"

counts=$(sql "SELECT (SELECT count(*) FROM pg_stat_progress_basebackup),
    (SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming')" 2>&1) ||
    fail "its server does not respond: $(short_error "$counts")"
read -r copying streaming <<<"$counts"

((copying == 0)) || fail 'a backup or a new standby is still copying its data'

if [ -n "${HEARSAY_OPERATION:-}" ]; then
    ((streaming >= $(next_synchronous_standbys))) ||
        fail "commits would wait for $(next_synchronous_standbys) standbys, and only $streaming are streaming"
else
    # After a reboot, guard.sh asks the same.
    is_confirmed_by_majority ||
        fail "it restarts by itself only if $needed standbys confirm its role, and $confirmed do"
fi

# Clients wait while a shutdown writes its checkpoint. This one does most of that work while they are still served.
SQL_TIMEOUT=40 sql CHECKPOINT || true

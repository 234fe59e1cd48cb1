#!/bin/bash
# Safe: the commits of the primary do not need this standby.
# shellcheck source=control/server/stacks/postgres/postgres.sh
. "$HEARSAY_STACK/postgres.sh"

# The primary may have other settings than this member while a change runs.
if ! names=$(sql_at "${PRIMARY[@]}" 'SHOW synchronous_standby_names'); then
    ((SYNCHRONOUS_STANDBYS == 0)) || fail "cannot ask the primary whether its commits need this standby: $names"
    exit
fi
[[ $names =~ ^ANY\ ([0-9]+) ]] || exit 0
needed=${BASH_REMATCH[1]}

# This member's peers are the primary and the other standbys, so there are as many as the service has standbys.
if ((needed >= ${#PEERS[@]})); then
    echo "synchronous_standbys is $needed, so the primary needs all its standbys: commits wait while one is down" >&2
    # This code says that no waiting helps. A patch then goes on with a warning.
    exit 78
fi

# The primary lists a standby for a while after its host has died. So this commits an empty transaction, and counts the
# standbys that confirm new WAL.
start=$(sql_at "${PRIMARY[@]}" 'SELECT pg_current_wal_flush_lsn(), pg_current_xact_id()') ||
    fail "the primary cannot commit: $start"

has_enough_others() {
    others=$(sql_at "${PRIMARY[@]}" "SELECT count(DISTINCT application_name) FROM pg_stat_replication
        WHERE sync_state = 'quorum' AND state = 'streaming' AND application_name <> :'host' AND flush_lsn > :'start'" \
        --set=host="$HEARSAY_HOST" --set=start="${start% *}") || fail "the primary has stopped responding: $others"
    ((others >= needed))
}

retry 3 has_enough_others || fail "synchronous_standbys is $needed, and $others other standbys confirm commits"

#!/bin/bash
# Healthy: it streams from the primary. If it never will, the reason says what to do.
# shellcheck source=control/server/stacks/postgres/stakes.sh
. "$HEARSAY_STACK/stakes.sh"

# Ends the check of a standby that cannot catch up by itself.
give_up() {
    rm -f "$HAS_STREAMED"
    fail "$*"
}
KEEP="To keep its data, promote it with --force --accept-loss, and $REBUILD"

require_data_or_stop
read_own_state
[ "${own[role]}" = standby ] || fail "it has become a primary. $KEEP"
[ ! -e "$DIVERGED" ] || give_up "it has writes that the primary lacks. $KEEP"

# run.sh starts the server again, with the limits that the WAL needs now.
if have_limits_changed; then
    kill -INT "$(head -n 1 "$DATA/postmaster.pid")"
    fail 'it is restarting, because it has applied a change of a limit such as max_connections'
fi

if ! read_state primary "${PRIMARY[@]}"; then
    ! is_wrong_password "$error" || fail 'the primary has another password: correct the file, and restart this member'
    fail "no connection to the primary on $PRIMARY_HOST: $error"
fi
[ "${own[system]}" = "${primary[system]}" ] || give_up "the primary has another database. $KEEP"

if is_ahead_of_primary; then
    touch "$DIVERGED"
    reload_config
    give_up "it has writes that the primary lacks. $KEEP"
fi
! has_diverged "${PRIMARY[@]}" || give_up "it has writes that the primary lacks. $KEEP"

read -r state lag <<<"$(stream_state)"
if [ "$state" != streaming ]; then
    ! is_too_far_behind "${PRIMARY[@]}" || give_up "the primary no longer has the WAL that it needs: $REBUILD"
    [ "$state" != catchup ] || fail "it is catching up, with a $(lag_text "$lag")"
    fail "it does not stream from the primary on $PRIMARY_HOST: see its log"
fi

# That restart must come while this member has its turn in a change, so it is not healthy before.
while IFS='=' read -r name value; do
    [ "$(sql_at "${PRIMARY[@]}" "SHOW $name")" = "$value" ] ||
        fail "it is catching up with a change of $name, with a $(lag_text "$lag")"
done < <(grep -s = "$RAISED_LIMITS")

[ -e "$HAS_STREAMED" ] || touch "$HAS_STREAMED"
save_synchrony
[ "$(sql 'SELECT pg_is_wal_replay_paused()')" = f ] || fail 'it has paused applying the WAL: see its log'

# An operation must not be rolled back for a slot, which it has not caused.
slots=$(abandoned_slots)
[[ -z $slots || -n ${HEARSAY_OPERATION:-} ]] || fail "the unused replication slot $slots keeps more WAL than" \
    'wal_keep_size, and will fill the disk: run pg_drop_replication_slot on this member'

echo "standby of $PRIMARY_HOST, $(lag_text "$lag")"

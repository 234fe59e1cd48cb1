#!/bin/bash
# Makes this standby the primary. A *guard* says that the promotion is probably a mistake, and yields to --force. A
# *stake* is data that may be lost, and needs --accept-loss. Neither flag stands for the other.
# shellcheck source=control/server/stacks/postgres/stakes.sh
. "$HEARSAY_STACK/stakes.sh"

FORMER_HOST=$HEARSAY_MEMBER_HOST
FORMER=("$HEARSAY_MEMBER_ADDRESS" $((FIRST_PORT + HEARSAY_MEMBER_OFFSET)))

# The other standbys.
OTHERS=()
for member in "${PEERS[@]}"; do
    [ "${member%% *}" = "$FORMER_HOST" ] || OTHERS+=("$member")
done

# What may be lost, as a list for the user.
stakes=
# What else the user should know.
remarks=

object() { [ -n "$HEARSAY_FORCE" ] || fail "$*, or go ahead with --force"; }

stake() { stakes+="${stakes:+, and }$*"; }

require_consent() {
    [[ -n $stakes && -z ${HEARSAY_ACCEPT_LOSS:-} ]] || return 0
    # Hearsay cuts a long reason short, and the remedy is at its end.
    if ((${#stakes} > 200)); then
        echo "at stake: $stakes" >&2
        stakes="${stakes:0:200}..."
    fi
    require_accept_loss "this promotion may lose $stakes"
}

object_if_promoted() {
    if [ "${peer[system]}" = "${own[system]}" ] && ((peer[timeline] > own[timeline])); then
        object "the member on $1 has seen a promotion that this one has missed: promote that one"
        stake "the writes on $1 since that promotion"
    fi
}

# PostgreSQL does not replicate these tables, and empties them on a standby: stake_unlogged QUERY COMMAND...
stake_unlogged() {
    local tables
    if ! tables=$(in_all_databases "$@" 2>&1); then
        stake "the rows of any unlogged tables, which cannot be listed ($(tail -n 1 <<<"$tables"))"
    elif [ -n "$tables" ]; then
        stake "all rows of the unlogged tables $(summarise <<<"$tables")"
    fi
}

# ---- the former primary responds ----

has_replayed() { [ "$(sql "SELECT pg_last_wal_replay_lsn() >= '$1'")" = t ]; }
has_stepped_down() { read_state primary "${FORMER[@]}" && [ "${primary[role]}" = standby ]; }

# Prints why this member cannot get all writes of the former primary, if anything prevents that.
find_obstacle() {
    if [ "${own[system]}" != "${primary[system]}" ]; then
        echo "$FORMER_HOST has another database than this member"
    elif [[ ${own[role]} = primary || -e $DIVERGED ]] || has_diverged "${FORMER[@]}"; then
        echo "this member and $FORMER_HOST may each have writes that the other lacks"
    elif ! retry 30 has_replayed "${primary[replayed]}"; then
        echo "this member did not catch up with $FORMER_HOST within 30 s"
    fi
}

remark_on_slots() {
    local slots
    slots=$(sql_at "${FORMER[@]}" 'SELECT slot_name FROM pg_replication_slots WHERE NOT temporary ORDER BY 1') ||
        return 0
    [ -z "$slots" ] || remarks=". The replication slots $(summarise <<<"$slots") stay on $FORMER_HOST: drop them there"
}

# The former primary shuts down and returns as a standby. Then its WAL has an end, which this member must reach.
hand_over() {
    local obstacle end
    obstacle=$(find_obstacle)
    if [ -n "$obstacle" ]; then
        object "$obstacle: promote another standby"
        stake "the writes that only $FORMER_HOST has"
    fi
    remark_on_slots

    if [ "${primary[role]}" = primary ]; then
        stake_unlogged "$FILLED_UNLOGGED_QUERY" sql_at "${FORMER[@]}"
        require_consent

        # This does most of the shutdown's work while clients are still served.
        SQL_TIMEOUT=300 sql_at "${FORMER[@]}" CHECKPOINT >/dev/null || true
        step_down "${FORMER[@]}"
        retry 120 has_stepped_down || fail "$FORMER_HOST has not returned as a standby: see its log, and try again"
    else
        stake_unlogged "$ALL_UNLOGGED_QUERY" sql
    fi

    # The last record is the checkpoint of the shutdown, which the former primary may not have replayed yet.
    end=$(sql_at "${FORMER[@]}" 'SELECT greatest(checkpoint_lsn + 1, pg_last_wal_replay_lsn())
        FROM pg_control_checkpoint()') || fail "$FORMER_HOST has stepped down, and no longer responds: try again"
    if [ -z "$obstacle" ] && ! retry 60 has_replayed "$end"; then
        object "$FORMER_HOST has stepped down, and this member lacks its last writes: try again, or promote another"
        stake "the last writes of $FORMER_HOST"
    fi

    outcome="$FORMER_HOST has handed over"
    assurance='no write was lost'
}

# ---- the former primary does not respond ----

# Counts a standby whose data has its final extent. One that has just started may have more than it has found so far.
count_standby() {
    [ "${peer[activity]}" != streaming ] || streaming=$1
    [[ ${peer[system]} = "${own[system]}" && ${peer[activity]} != replaying ]] || return 0

    compared=$((compared + 1))
    if ((peer[timeline] == own[timeline])) && is_after "${peer[received]}" "${own[received]}"; then ahead=$1; fi
}

# Sets `compared`, and `ahead` and `streaming` to a host or nothing. Returns whether the result is complete.
compare_standbys() {
    read_own_state
    compared=1 ahead='' streaming=''
    [ "${own[activity]}" != streaming ] || streaming=$HEARSAY_HOST

    for_responding count_standby "${OTHERS[@]}"
    [[ -z $streaming && $compared = "${#PEERS[@]}" ]]
}

is_stream_over() { compare_standbys || [ -z "$streaming" ]; }

object_if_primary_runs() {
    # A connected agent keeps a primary down that has exited. Any other may still accept writes.
    if [[ $1 != *'Connection refused'* ]] &&
        [[ -n $HEARSAY_MEMBER_CONNECTED || ! $1 =~ timeout|route|unreachable|translate ]]; then
        object "the primary on $FORMER_HOST may still run, but does not respond ($1): stop it, try again"
        may_run=1
    fi

    # A standby gives up on a silent primary after wal_receiver_timeout. Until then it could confirm further commits.
    if ! retry 25 is_stream_over; then
        object "the primary on $FORMER_HOST still runs, since $streaming streams from it: stop it, try again"
        may_run=1
    fi
}

stake_commits() {
    local synchronous hasty last_commit
    synchronous=$(saved_synchrony)
    ((synchronous <= SYNCHRONOUS_STANDBYS)) || synchronous=$SYNCHRONOUS_STANDBYS

    # Each acknowledged commit is on that many standbys, so it cannot be only on those that were not compared.
    if [ -z "$ahead$may_run" ] && ((${#PEERS[@]} - compared < synchronous)); then
        hasty=$(hasty_committers)
        [ -z "$hasty" ] || stake "the last commits of $hasty, for which synchronous_commit is lowered"
    else
        last_commit=$(sql "SELECT date_trunc('second', pg_last_xact_replay_timestamp())")
        stake "the writes that $FORMER_HOST acknowledged after ${last_commit:-WAL position ${own[received]}}"
    fi
}

take_over() {
    local compared ahead streaming may_run='' standbys=${#PEERS[@]} missing
    object_if_primary_runs "$error"

    # Standbys that this operation has started need a moment.
    retry 10 compare_standbys || true
    [ -z "$ahead" ] || object "the standby on $ahead has more data: promote that one"

    missing="only $compared of $standbys standbys respond, and the others may have more data: bring them back"
    # guard.sh lets a primary restart if a majority confirms it, so half of the members must learn of this promotion.
    ((compared * 2 >= standbys + 1)) || object "$missing"
    # The data of a standby that was not following the primary may be of any age.
    [ -e "$HAS_STREAMED" ] || ((compared == standbys)) || ((standbys - compared < $(saved_synchrony))) ||
        object "$missing"

    stake_commits
    stake_unlogged "$ALL_UNLOGGED_QUERY" sql

    outcome="$FORMER_HOST did not hand over"
    assurance='this member has all its synchronous commits'
    remarks=". When $FORMER_HOST returns, its data is set aside"
}

# ---- the promotion ----

# Returns whether this member serves queries, and has found the end of its own WAL.
is_up() { (read_own_state && [ "${own[activity]}" != replaying ]) 2>/dev/null; }

retry 60 is_up || true
read_own_state
[ "${own[activity]}" != replaying ] || fail 'this member is still applying its WAL: repeat the promotion'
for_responding object_if_promoted "${OTHERS[@]}"

if ! read_state primary "${FORMER[@]}"; then
    take_over
elif [[ ${own[role]} = primary && ${primary[role]} = standby ]]; then
    outcome='this member had taken over already'
    assurance="$FORMER_HOST had stepped down"
else
    hand_over
fi
require_consent

if [ "${own[role]}" = standby ]; then
    [ "$(SQL_TIMEOUT=310 sql 'SELECT pg_promote(wait_seconds => 300)')" = t ] ||
        fail 'this member is still applying its WAL: repeat the promotion'
fi

rm -f "$DIVERGED"
reload_config

[ -z "$stakes" ] || assurance="the promotion may have lost $stakes"
echo "$outcome, and $assurance$remarks"

#!/bin/bash
# Makes this standby the primary. The last line says which writes may be lost.
# shellcheck source=server/stacks/postgres/replication.sh
. "$HEARSAY_STACK/replication.sh"

FORMER_HOST=$HEARSAY_MEMBER_HOST
FORMER=("$HEARSAY_MEMBER_ADDRESS" $((FIRST_PORT + HEARSAY_MEMBER_OFFSET)))

# The other standbys.
OTHERS=()
for member in "${PEERS[@]}"; do
    [ "${member%% *}" = "$FORMER_HOST" ] || OTHERS+=("$member")
done

object() { [ -n "$HEARSAY_FORCE" ] || fail "$*, or accept the loss of writes with --force"; }

object_if_promoted() {
    if [ "${peer[system]}" = "${own[system]}" ] && ((peer[timeline] > own[timeline])); then
        object "the member on $1 has seen a promotion that this one has missed: promote that one"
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

# The former primary shuts down and returns as a standby. Then its WAL has an end, which this member must reach.
hand_over() {
    local obstacle end
    obstacle=$(find_obstacle)
    [ -z "$obstacle" ] || object "$obstacle: promote another standby"

    if [ "${primary[role]}" = primary ]; then
        # This does most of the shutdown's work while clients are still served.
        SQL_TIMEOUT=300 sql_at "${FORMER[@]}" CHECKPOINT >/dev/null || true
        step_down "${FORMER[@]}"
        retry 120 has_stepped_down || fail "$FORMER_HOST has not returned as a standby: see its log, and try again"
    fi

    # The last record is the checkpoint of the shutdown, which the former primary may not have replayed yet.
    end=$(sql_at "${FORMER[@]}" 'SELECT greatest(checkpoint_lsn + 1, pg_last_wal_replay_lsn())
        FROM pg_control_checkpoint()') || fail "$FORMER_HOST has stepped down, and no longer responds: try again"
    if [ -z "$obstacle" ] && retry 60 has_replayed "$end"; then
        note="$FORMER_HOST has handed over, and no write was lost"
        return
    fi

    object "$FORMER_HOST has stepped down, and this member lacks its last writes: try again, promote another standby"
    note="$FORMER_HOST has stepped down, and its data is set aside if it has writes that this member lacks"
}

# ---- the former primary does not respond ----

compare_standby() {
    [ "${peer[system]}" = "${own[system]}" ] || return 0
    compared=$((compared + 1))

    if ((peer[timeline] == own[timeline])) && is_after "${peer[received]}" "${own[received]}"; then
        has_most=
        object "the standby on $1 has more data: promote that one"
    fi
}

take_over() {
    local last_commit standbys=${#PEERS[@]} compared=1 has_most=1

    # A connected agent keeps a primary down that has exited. Any other may still accept writes.
    if [[ $error != *'Connection refused'* ]]; then
        [[ -z $HEARSAY_MEMBER_CONNECTED && $error =~ timeout|route|unreachable|translate ]] ||
            object "the primary on $FORMER_HOST may still run, but does not respond ($error): stop it, try again"
    fi

    for_responding compare_standby "${OTHERS[@]}"
    # guard.sh lets a primary restart if a majority confirms it, so half of the members must learn of this promotion.
    ((compared * 2 >= standbys + 1)) ||
        object "only $compared of $standbys standbys respond, and the others may have more data: bring them back"

    # Each acknowledged commit is on SYNCHRONOUS_STANDBYS standbys, so it cannot be only on those that were not asked.
    if [ -n "$has_most" ] && ((standbys - compared < SYNCHRONOUS_STANDBYS)); then
        note="$FORMER_HOST did not hand over, but this member has all its synchronous commits up to this promotion"
        return
    fi

    ((SYNCHRONOUS_STANDBYS == 0)) || [ -z "$has_most" ] ||
        object "only $compared of $standbys standbys respond, and the others may have the last commits: bring them back"
    [ -e "$HAS_STREAMED" ] ||
        object 'this standby was not following the primary, so its data may be old: promote another'

    last_commit=$(sql "SELECT date_trunc('second', pg_last_xact_replay_timestamp())")
    note="writes that $FORMER_HOST acknowledged after WAL position ${own[received]} may be lost"
    note+="${last_commit:+ (the last commit here is of $last_commit)}. Its own data is set aside when it returns"
}

# ---- the promotion ----

read_own_state
for_responding object_if_promoted "${OTHERS[@]}"

if ! read_state primary "${FORMER[@]}"; then
    take_over
elif [[ ${own[role]} = primary && ${primary[role]} = standby ]]; then
    note="this member had taken over already, and $FORMER_HOST had stepped down"
else
    hand_over
fi

if [ "${own[role]}" = standby ]; then
    [ "$(SQL_TIMEOUT=310 sql 'SELECT pg_promote(wait_seconds => 300)')" = t ] ||
        fail 'this member is still applying its WAL: repeat the promotion'
fi

rm -f "$DIVERGED"
reload_config
echo "$note"

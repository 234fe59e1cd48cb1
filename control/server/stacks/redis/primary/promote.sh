#!/bin/bash
# Makes this replica the primary. The last line says what may be lost.
# shellcheck source=/dev/null disable=SC2153,SC2154
. "$HEARSAY_STACK/lib.sh" && . "$HEARSAY_CONFIG/env" && . "$HEARSAY_STACK/redis.sh"
former=$HEARSAY_MEMBER_HOST
endpoint=("$HEARSAY_MEMBER_ADDRESS" $((FIRST_PORT + HEARSAY_MEMBER_OFFSET)))

# Refuses a promotion that has a better alternative.
object() { [ -n "$HEARSAY_FORCE" ] || fail "$1, or override this with --force"; }

# Prints the seconds since the replica of the last `query` has heard of its primary.
read_silence() { field master_link_down_since_seconds | grep . || field master_last_io_seconds_ago; }

# Returns whether that was after its own start.
has_reached_primary() { (($(read_silence) >= 0 && $(read_silence) <= 10 ** 9)); }

# The primary pauses writes until this replica has them all, and then follows it.
hand_over() {
    local response
    copy_users "${endpoint[@]}" || true
    response=$(send "${endpoint[@]}" <<<"FAILOVER TO $OWN_ADDRESS $PORT TIMEOUT 3000") || true
    grep -qx OK <<<"$response" || { problem=$(grep -m 1 . <<<"$response") && return 1; }
    problem='this replica did not catch up within 3 s'
    for _ in $(seq 400); do
        # In this order, a handover that has ended without success cannot be mistaken.
        query "${endpoint[@]}" || true
        state=$(field master_failover_state)
        read_info
        [ "$(field role)" != master ] || return 0
        [ "$state" != no-failover ] || return 1
        sleep 0.05
    done
    send "${endpoint[@]}" <<<'FAILOVER ABORT' >/dev/null || true
    read_info
    [ "$(field role)" = master ]
}

# The operation may have started this replica a moment ago.
for _ in $(seq 300); do
    if query "$ADDRESS" "$PORT" && [ "$(field loading)" = 0 ] || ((is_late)) || was_refused; then break; fi
    sleep 0.2
done
read_info
role=$(field role)
[ "$(field aof_enabled) $(field aof_last_write_status) $(field rdb_last_bgsave_status)" = '1 ok ok' ] ||
    fail 'this replica cannot save its data: see its log, and repair it or promote another'

if query "${endpoint[@]}" && [ "$(field role)" = master ]; then
    [ -n "$HEARSAY_MEMBER_CONNECTED$HEARSAY_FORCE" ] ||
        fail "the primary on $former still serves, and would restart as one: connect its agent, stop it, or use --force"
    problem='this replica has become a second primary'
    if [ "$role" = slave ] && hand_over; then
        echo "$former has handed over, and no write was lost"
        exit
    fi
    object "the primary on $former did not hand over (${problem:-no response}): try again"
elif [ "$role" = master ] && [ "$(field master_host) $(field master_port)" = "$OWN_ADDRESS $PORT" ]; then
    echo "$former follows this member already"
    exit
elif was_refused; then
    fail "the primary on $former serves with another password: restart this replica first"
elif ((is_late)) && [ -n "$HEARSAY_MEMBER_CONNECTED" ] || grep -qE '^(BUSY|ERR max)' <<<"$info"; then
    object "the primary on $former runs, but does not respond: try again"
fi

read_info
stream=$(field master_replid) offset=$(field master_repl_offset)
silence=$(read_silence)
is_cut_off=0 since="offset $offset"
if [ "$role" = slave ] && ! has_reached_primary; then
    is_cut_off=1
    since="this replica's last contact, which was before its own start,"
elif [ "$role" = slave ]; then
    since+=" (last contact $(date -u -d "-$silence seconds" '+%F %T UTC'))"
fi
for replica in "${REPLICAS[@]}"; do
    read -r name address port <<<"$replica"
    [ "$name" != "$former" ] || continue
    if ! query "$address" "$port"; then
        ! was_refused || object "the replica on $name has another password, and may have more data: promote that one"
        continue
    fi
    # A ping has 14 bytes, and each write more.
    if [ "$(field master_replid)" = "$stream" ] && (($(field master_repl_offset) > offset + 14)); then
        object "the replica on $name has $(($(field master_repl_offset) - offset)) bytes more: promote that one"
    elif [ "$(field role)" = master ]; then
        object "the replica on $name has become a primary, and may have newer data: promote that one"
    elif ((is_cut_off)) && has_reached_primary; then
        object "the replica on $name has reached the primary since its start, and this one has not: promote that one"
    fi
done

loss="writes that $former acknowledged after $since may be lost, and so may its last changes to users"
[ -n "$HEARSAY_MEMBER_CONNECTED" ] || loss+=". If it still runs, so may all that it accepts until its agent connects"
require_accept_loss "$former cannot hand over, and replication is asynchronous, so $loss"
send "$ADDRESS" "$PORT" <<<'REPLICAOF NO ONE' | grep -x OK >/dev/null || fail 'it did not accept REPLICAOF NO ONE'
echo "$loss. Before $former joins as a replica, its data is set aside"

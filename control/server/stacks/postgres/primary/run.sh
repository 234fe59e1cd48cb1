#!/bin/bash
# Runs the primary, unless another member has newer data. Unlike guard.sh, this also applies within an operation.
# shellcheck source=control/server/stacks/postgres/replication.sh
. "$HEARSAY_STACK/replication.sh"

# Prints the timeline on which this member would write. The control file names it only after the next checkpoint.
newest_timeline() {
    local file=00000001
    file=$({ compgen -G "$DATA/pg_wal/*.history" || echo "$file"; } | sort | tail -n 1)
    echo $((16#$(basename "$file" .history)))
}

# Returns whether this member's WAL ends before a position on its own timeline.
ends_before() {
    local checkpoint
    checkpoint=$(control_field 'Latest checkpoint location')
    [ "$(control_field "Latest checkpoint's TimeLineID")" = "$timeline" ] && is_after "$1" "$checkpoint" &&
        ! "$BIN/pg_waldump" --quiet --path="$DATA/pg_wal" --timeline="$timeline" --start="$checkpoint" --end="$1"
}

refuse_if_newer() {
    local remedy="keep its data with \`hearsay service promote $HEARSAY_SERVICE $1\`, or take it out with shrink"
    [ "${peer[system]}" = "$(control_field 'Database system identifier')" ] || return 0
    ((peer[timeline] >= timeline)) || return 0

    if ((peer[timeline] > timeline)) || [ "${peer[role]}" = primary ]; then
        fail "FATAL: the member on $1 has seen a promotion that this primary has missed: $remedy"
    elif ends_before "${peer[replayed]}" 2>/dev/null; then
        fail "FATAL: the standby on $1 has writes that this primary lacks: $remedy"
    fi
}

require_data

# A primary that has stepped down stays a standby, and can do no harm.
if [ ! -e "$DATA/standby.signal" ]; then
    timeline=$(newest_timeline)
    for_responding refuse_if_newer "${PEERS[@]}"
fi

serve

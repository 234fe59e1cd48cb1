# shellcheck shell=bash disable=SC2034,SC2154
# Asks the members for their state, and compares their histories.
#
# A server's state is an associative array with these keys:
#   system      the identifier that initdb drew, which all copies of that data share
#   timeline    a number that each promotion raises
#   received    the position up to which it has the WAL
#   role        `primary` if it accepts writes, and otherwise `standby`
#   replayed    the position up to which it has applied the WAL
#   activity    `streaming`, `replaying` while a standby has yet to find the end of the WAL that it has, or `idle`
#   primary     the host that its configuration calls the primary
# shellcheck source=control/server/stacks/postgres/postgres.sh
. "$HEARSAY_STACK/postgres.sh"

# Only a replication connection tells a standby's timeline.
STATE_CONNECTION=--dbname='dbname=postgres replication=database'
STATE_QUERY="IDENTIFY_SYSTEM;
    SELECT CASE WHEN pg_is_in_recovery() THEN 'standby' ELSE 'primary' END,
        CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_flush_lsn() END,
        CASE WHEN EXISTS (SELECT FROM pg_stat_wal_receiver WHERE status = 'streaming') THEN 'streaming'
            WHEN pg_is_in_recovery() AND pg_last_wal_receive_lsn() IS NULL AND current_setting('primary_conninfo') <> ''
            THEN 'replaying' ELSE 'idle' END,
        current_setting('hearsay.primary', true)"

# This file exists if a standby has streamed since its start, and has not lost its primary for good.
HAS_STREAMED=$HEARSAY_ROOT/has-streamed

# How much of the WAL `has_other_wal` compares. Commits and checkpoints have their time in it, so two histories differ.
COMPARED_WAL_BYTES=1048576

# What to do about a standby that cannot follow its primary.
REBUILD="to copy the primary anew, shrink $HEARSAY_HOST and grow it again"

# Fills an array from the response to STATE_QUERY: parse_state ARRAY RESPONSE
parse_state() {
    declare -gA "$1"
    read -r "$1[system]" "$1[timeline]" "$1[received]" _ "$1[role]" "$1[replayed]" "$1[activity]" "$1[primary]" \
        <<<"${2//$'\n'/ }"
}

# Fills the array `own`, or ends the script.
read_own_state() {
    local response status=0
    response=$(sql "$STATE_QUERY" "$STATE_CONNECTION" 2>&1) || status=$?
    if ((status == 0)); then
        parse_state own "$response"
        return
    fi

    # A server that is recovering, or is merely slow, may still be needed.
    response=$(short_error "$response")
    [[ $response != *timeout* && $response != 'the database system is'* ]] || timed_out "$response"
    fail "its server does not respond: $response"
}

# Fills an array with the state of another member, or sets `error` and fails: read_state ARRAY ADDRESS PORT
read_state() {
    error=$(sql_at "$2" "$3" "$STATE_QUERY" "$STATE_CONNECTION") || return
    parse_state "$1" "$error"
}

# Asks some of PEERS at once. For each that responds, it fills the array `peer`, and calls a function with the host, the
# address and the port: for_responding FUNCTION PEER...
for_responding() {
    local member host address port response responses
    mapfile -t responses < <(
        for member in "${@:2}"; do
            read -r host address port <<<"$member"
            { response=$(sql_at "$address" "$port" "$STATE_QUERY" "$STATE_CONNECTION") &&
                echo "$member ${response//$'\n'/ }"; } &
        done | sort
    )

    for member in "${responses[@]}"; do
        read -r host address port response <<<"$member"
        parse_state peer "$response"
        "$1" "$host" "$address" "$port"
    done
}

# Returns whether the first position in the WAL lies after the second.
is_after() { (($(lsn_bytes "$1") > $(lsn_bytes "$2"))); }

# Describes a lag that is given in bytes. Each new detail is sent to the server, so small lags all get the same text.
lag_text() { if (($1 < 1 << 20)); then echo 'lag below 1 MB'; else echo "lag of $(($1 >> 20)) MB"; fi; }

# Makes a primary shut down and return as a standby. The file keeps it one after any restart: step_down ADDRESS PORT
step_down() {
    # shellcheck disable=SC2016 # The server's shell runs this, in the folder of the data.
    local command='touch standby.signal && sync . && kill -INT $(head -n 1 postmaster.pid)'
    # The shutdown may end this session before it responds.
    sql_at "$1" "$2" "COPY (SELECT WHERE false) TO PROGRAM '$command'" >/dev/null || true
}

# ---- a standby and its primary ----
# These functions compare the arrays `own` and `primary`. Read `own` first, since both members move on meanwhile.

# Returns whether this member has applied writes that the primary lacks: has_diverged ADDRESS PORT
has_diverged() {
    local history fork
    if ((own[timeline] == primary[timeline])); then
        is_after "${own[replayed]}" "${primary[received]}"
    elif ((own[timeline] < primary[timeline])); then
        # This file has a line for each earlier timeline, with the position at which the next one has left it.
        history=$(sql_at "$1" "$2" "SELECT pg_read_file('pg_wal/$(printf %08X "${primary[timeline]}").history')") ||
            return 1
        fork=$(awk -v timeline="${own[timeline]}" '$1 == timeline { print $2 }' <<<"$history")
        is_after "${own[replayed]}" "${fork:-0/0}"
    fi
}

# Returns whether the primary is an older copy of this member's data, and writes on the same timeline.
is_ahead_of_primary() {
    [[ ${primary[role]} = primary && "${own[system]} ${own[timeline]}" = "${primary[system]} ${primary[timeline]}" ]] &&
        is_after "${own[replayed]}" "${primary[received]}"
}

# Returns whether this member's last WAL differs from the primary's at the same position: has_other_wal ADDRESS PORT
#
# An older copy that has run as the primary writes another history on the same timeline, which no position reveals.
# Ask before this member streams, since streaming overwrites its last WAL file from the beginning.
has_other_wal() {
    local position file_size files_per_id file end length ours theirs
    [[ ${primary[role]} = primary && ${own[system]} = "${primary[system]}" ]] || return 1

    position=$(lsn_bytes "${own[replayed]}")
    file_size=$(control_field 'Bytes per WAL segment')
    files_per_id=$(((1 << 32) / file_size))
    printf -v file 'pg_wal/%08X%08X%08X' "${own[timeline]}" $((position >> 32)) $((position / file_size % files_per_id))
    end=$((position % file_size))
    length=$((end < COMPARED_WAL_BYTES ? end : COMPARED_WAL_BYTES))

    # If one of the two no longer has the file, nothing can be said.
    [ -e "$DATA/$file" ] || return 1
    ours=$(head -c "$end" "$DATA/$file" | tail -c "$length" | sha256sum)
    theirs=$(sql_at "$1" "$2" "SELECT encode(sha256(pg_read_binary_file('$file', $end - $length, $length)), 'hex')") ||
        return 1
    [ "${ours%% *}" != "$theirs" ]
}

# Returns whether the primary has deleted the WAL that this member needs next: is_too_far_behind ADDRESS PORT
is_too_far_behind() {
    # A WAL file's name has eight digits for the timeline, and then sixteen for the position.
    local query="SELECT substr(pg_walfile_name(:'position'::pg_lsn + 1), 9) < min(substr(name, 9) COLLATE \"C\")
        FROM pg_ls_waldir() WHERE name ~ '^[0-9A-F]{24}$'"
    [ "$(sql_at "$1" "$2" "$query" --set=position="${own[received]}")" = t ]
}

# Prints the state of this member's stream and its lag in bytes, as the primary sees them, or nothing.
stream_state() {
    sql_at "${PRIMARY[@]}" "SELECT state, coalesce(pg_current_wal_flush_lsn() - replay_lsn, 0)
        FROM pg_stat_replication WHERE application_name = :'host' ORDER BY backend_start DESC LIMIT 1" \
        --set=host="$HEARSAY_HOST"
}

# ---- a primary and its standbys ----

# Returns whether a primary may restart by itself. Any promotion without --force involves half of the members, so one
# of a majority would know of it. It sets `confirmed` and `needed`.
is_confirmed_by_majority() {
    confirmed=0
    needed=$(((${#PEERS[@]} + 1) / 2))
    for_responding count_confirmation "${PEERS[@]}"
    ((confirmed >= needed))
}

count_confirmation() {
    if [[ ${peer[role]} = standby && ${peer[primary]} = "$HEARSAY_HOST" ]]; then confirmed=$((confirmed + 1)); fi
}

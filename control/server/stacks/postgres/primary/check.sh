#!/bin/bash
# Healthy: it is a primary, clients reach it with the password, and it has the standbys that its commits wait for.
# shellcheck source=control/server/stacks/postgres/stakes.sh disable=SC2153
. "$HEARSAY_STACK/stakes.sh"

# psql sends only a hash, so the password appears in no log. Without a terminal, it reads the standard input.
set_password() {
    (cd "$HEARSAY_ROOT" && printf '%s\n' "$POSTGRES_PASSWORD" "$POSTGRES_PASSWORD" |
        PGOPTIONS="$SESSION_OPTIONS -c password_encryption=scram-sha-256" setsid --wait "$BIN/psql" --no-psqlrc \
            --host=/proc/self/cwd --port="$PORT" --username=postgres --command='\password postgres' &>/dev/null)
}

# Logs in as a client does, and only with this member's own password. It sets `response`.
log_in() { response=$(OTHER_PASSWORDS=/dev/null sql_at "$ADDRESS" "$PORT" "$IDENTITY_QUERY"); }
IDENTITY_QUERY="SELECT current_setting('data_directory'), extract(epoch FROM pg_postmaster_start_time())"

# A former primary that was cut off during the promotion accepts writes until somebody tells it.
depose() {
    if [[ ${peer[system]} = "${own[system]}" && ${peer[role]} = primary ]] && ((peer[timeline] < own[timeline])); then
        step_down "$2" "$3"
    fi
}

require_data_or_stop
read_own_state
[ "${own[role]}" = primary ] || fail 'it has stepped down or is still recovering, and accepts no writes:' \
    'if a promotion was interrupted, repeat it'

# The password is part of the data, so this is where a new database and a rotation get theirs.
if ! log_in && is_wrong_password "$response"; then
    set_password || fail 'cannot set the password of the user postgres: see its log'
    log_in || true
fi
[ "$response" != 'timeout expired' ] || timed_out "no response from $ADDRESS port $PORT"
[ "$response" = "$(sql "$IDENTITY_QUERY")" ] ||
    fail "clients do not reach this server at $ADDRESS port $PORT: $response"

streams=$(sql "SELECT application_name, coalesce(pg_current_wal_flush_lsn() - replay_lsn, 0)
    FROM pg_stat_replication WHERE state = 'streaming'")
streaming=0
lag=0
missing=()
for member in "${PEERS[@]}"; do
    bytes=$(awk -v host="${member%% *}" '$1 == host { print $2; exit }' <<<"$streams")
    if [ -z "$bytes" ]; then
        missing+=("$member")
    else
        streaming=$((streaming + 1))
        lag=$((bytes > lag ? bytes : lag))
    fi
done

for_responding depose "${missing[@]}"

# Within an operation, the standbys may start only after this check.
read -r awaited synchronous <<<"$(sql "$SYNCHRONY_QUERY")"
[ -n "${HEARSAY_OPERATION:-}" ] || ((streaming >= awaited)) ||
    fail "commits wait, since synchronous_standbys is $awaited and $streaming standbys are streaming"

detail="primary, $streaming of ${#PEERS[@]} standbys streaming"
((synchronous == 0)) || detail+=", $synchronous synchronous"
((streaming == 0)) || detail+=", $(lag_text "$lag")"

if ((synchronous < SYNCHRONOUS_STANDBYS)); then
    detail+=", unsafe: commits do not wait for a standby, since ALTER SYSTEM overrides the settings"
elif ((synchronous)) && hasty=$(hasty_committers) && [ -n "$hasty" ]; then
    detail+=", unsafe: synchronous_commit is lowered for $hasty"
fi
echo "$detail"

# shellcheck shell=bash disable=SC2153
# What all scripts need: this member's programs, files and server, and a way to send SQL.
# shellcheck source=control/server/stacks/lib.sh
. "$HEARSAY_STACK/lib.sh"
# shellcheck source=/dev/null
. "$HEARSAY_CONFIG/env"

# The storage also holds data that was set aside, and may be a mount point, so the data has a folder of its own.
DATA=$HEARSAY_STORAGE/data
# This file marks a standby that has writes which its primary lacks. Streaming could overwrite them.
DIVERGED=$HEARSAY_STORAGE/diverged
# The other passwords that the service may have during a rotation, one in each line.
OTHER_PASSWORDS=$HEARSAY_ROOT/other-passwords
# The output of `raised_limits` with which the server was started.
RAISED_LIMITS=$HEARSAY_ROOT/raised-limits
# The id of the server's process. The file `postmaster.pid` has it too, but is lost together with the data.
SERVER_PID=$HEARSAY_ROOT/server.pid

# A standby must have at least as much of each of these settings as the primary had when it wrote the WAL. The values
# are their names in the control file.
declare -A LIMITS=(
    [max_connections]=max_connections
    [max_locks_per_transaction]=max_locks_per_xact
    [max_prepared_transactions]=max_prepared_xacts
    [max_wal_senders]=max_wal_senders
    [max_worker_processes]=max_worker_processes
)

DURABLE_COMMIT='^(on|true|yes|1|remote_apply)$'

# The seconds after which a statement counts as unanswered.
SQL_TIMEOUT=5

# The scripts read PostgreSQL's messages, and the user's variables must not redirect their connections.
unset "${!PG@}"
export LC_ALL=C PGPASSFILE=$HEARSAY_ROOT/pgpass

# ---- programs ----

# Prints the major version that this member uses, or nothing if that is open and none is installed.
major_version() {
    if [ -e "$DATA/PG_VERSION" ]; then
        cat "$DATA/PG_VERSION"
    elif ((MAJOR_VERSION)); then
        echo "$MAJOR_VERSION"
    else
        { compgen -G '/usr/lib/postgresql/*/bin/postgres' || true; } | cut -d / -f 5 | sort -n | tail -n 1
    fi
}

# Debian's commands in the PATH would choose the newest version.
BIN=/usr/lib/postgresql/$(major_version)/bin

# Prints a field of the data's control file: control_field 'Database system identifier'
control_field() { "$BIN/pg_controldata" "$DATA" | sed -n "s/^$1: *//p"; }

# Prints the value that a setting has with some rendered files. It fails if they are invalid: configured FOLDER NAME
configured() { "$BIN/postgres" -C "$2" -D "$1"; }

# Returns whether a value of synchronous_commit makes a commit wait until the standbys have saved it.
is_durable_commit() { [[ ${1,,} =~ $DURABLE_COMMIT ]]; }

next_synchronous_standbys() { sed -n 's/^SYNCHRONOUS_STANDBYS=//p' "$HEARSAY_NEXT_CONFIG/env"; }

# ---- files ----

# Replaces a private file with the standard input, unless it has that content. So a server starts on a full disk too.
write_file() {
    local content draft=$1.$BASHPID
    content=$(cat)
    [ "$content" != "$(cat "$1" 2>/dev/null)" ] || return 0

    (umask 077 && printf '%s\n' "$content" >"$draft")
    mv "$draft" "$1"
}

# Copies the rendered files to the place where the server reads them. Their own path changes with each reload.
write_config() {
    {
        cat "$HEARSAY_CONFIG/postgresql.conf"
        [ ! -e "$DIVERGED" ] || echo "primary_conninfo = ''"
    } | write_file "$HEARSAY_ROOT/postgresql.conf"

    { member_rules && cat "$HEARSAY_CONFIG/pg_hba.conf"; } | write_file "$HEARSAY_ROOT/pg_hba.conf"
}

# Prints the lines of pg_hba.conf that let the members log in to each other, whatever the setting `hba` says.
member_rules() {
    local address
    for address in "$ADDRESS" "${PEERS[@]#* }"; do
        networks_of "${address%% *}"
    done | sort -u | sed 's/.*/host all,replication postgres & scram-sha-256/'
}

# Prints the networks from which the host with an address connects. A name would cost a reverse lookup at each login.
networks_of() {
    local ip
    if [[ $1 = *:* ]]; then
        echo "${1%\%*}/128"
    elif [[ $1 = *[!0-9.]* ]]; then
        for ip in $(timeout 2 getent ahosts "$1" | cut -d ' ' -f 1); do networks_of "$ip"; done
    elif [[ $1 = 127.* ]]; then
        echo 127.0.0.1/32
    else
        echo "$1/32"
    fi
}

reload_config() {
    write_config
    sql 'SELECT pg_reload_conf()' >/dev/null
}

# Saves the password with which this standby logs in to its primary. The server reads it for each connection.
save_password() { sed 's/[\\:]/\\&/g; s/^/*:*:*:postgres:/' <<<"$1" | write_file "$PGPASSFILE"; }

# ---- the server ----

# Prints NAME=VALUE for each limit of which a standby needs more than it is configured for. That happens if the limit
# was lowered while the standby was down or behind.
raised_limits() {
    local name needed value
    [ -e "$DATA/standby.signal" ] || return 0

    for name in "${!LIMITS[@]}"; do
        needed=$(control_field "${LIMITS[$name]} setting")
        # A message would follow the server's last words in the log, and be taken for the cause of its exit.
        value=$(configured "$HEARSAY_ROOT" "$name" 2>/dev/null) || return 0
        if ((needed > value)); then echo "$name=$needed"; fi
    done
}

have_limits_changed() { [ "$(raised_limits)" != "$(cat "$RAISED_LIMITS" 2>/dev/null)" ]; }

# Runs the server until it is told to stop. A primary that steps down returns as a standby without leaving run.sh,
# because Hearsay would give a member that has exited a new copy of all data.
serve() {
    local server='' is_stopping='' status sockets limits
    write_config
    # A socket's path may have only 107 bytes, so it is relative to the data.
    sockets=$(realpath --relative-to="$DATA" "$HEARSAY_ROOT")

    trap 'is_stopping=1; kill -INT "$server" 2>/dev/null || true' INT TERM
    while [ -z "$is_stopping" ]; do
        mapfile -t limits < <(raised_limits)
        printf '%s\n' "${limits[@]}" | write_file "$RAISED_LIMITS"

        # A command in the background would ignore SIGINT until it has installed its own handler.
        env --default-signal=INT --unset=POSTGRES_PASSWORD "$BIN/postgres" -D "$DATA" -k "\"$sockets\"" \
            --config-file="$HEARSAY_ROOT/postgresql.conf" --hba-file="$HEARSAY_ROOT/pg_hba.conf" \
            --external-pid-file="$SERVER_PID" "${limits[@]/#/--}" &
        server=$!
        # A signal that came while the server was being started has not reached it.
        [ -z "$is_stopping" ] || kill -INT "$server" 2>/dev/null || true

        # A signal interrupts `wait`.
        while kill -0 "$server" 2>/dev/null; do wait "$server" || true; done 2>/dev/null
        status=0
        wait "$server" 2>/dev/null || status=$?

        # The last error in the log becomes the reason of the exit.
        ((status <= 128)) || echo "FATAL: the server was ended by signal $((status - 128))" >&2
        require_data
        [ -e "$DATA/standby.signal" ] || exit "$status"
        # A standby that is starting exits if the WAL asks for a higher limit.
        ((status == 0)) || have_limits_changed || exit "$status"
    done
}

require_data() {
    local remedy="empty the storage, and run \`hearsay service start $HEARSAY_SERVICE --force\`"
    [ "$HEARSAY_ROLE" = standby ] || remedy='promote a standby'
    [ -e "$DATA/PG_VERSION" ] || fail "FATAL: the storage of this member is lost: restore $DATA, or $remedy"
}

# Ends a server whose data is gone. It would run on for up to a minute, and meanwhile save commits in deleted files.
require_data_or_stop() {
    [ -e "$DATA/PG_VERSION" ] || [ ! -e "$SERVER_PID" ] || kill -QUIT "$(cat "$SERVER_PID")" 2>/dev/null || true
    require_data
}

# ---- SQL ----

# The scripts' own commits must not wait for standbys, and no default of the user's may change what they mean.
SESSION_OPTIONS='-c synchronous_commit=local -c search_path=pg_catalog -c role=none -c client_min_messages=error
    -c default_transaction_read_only=off -c default_transaction_isolation=read\ committed
    -c statement_timeout=0 -c lock_timeout=0 -c idle_session_timeout=0 -c standard_conforming_strings=on'

# Runs psql as the superuser. It exits with 124 if the response is late: run_psql ARGUMENT...
run_psql() {
    PGOPTIONS=$SESSION_OPTIONS PGAPPNAME=hearsay PGCONNECT_TIMEOUT=3 timeout "$SQL_TIMEOUT" "$BIN/psql" \
        --no-psqlrc --no-password --quiet --no-align --tuples-only --field-separator=' ' --set=ON_ERROR_STOP=1 \
        --username=postgres --dbname=postgres "$@"
}

# Sends a statement to this member, and prints the rows: sql STATEMENT [ARGUMENT_OF_PSQL...]
# The socket is in the member's own folder, so no other server can respond.
sql() {
    local port
    port=$(sed -n 4p "$DATA/postmaster.pid" 2>/dev/null) || port=$PORT
    (cd "$HEARSAY_ROOT" && run_psql --host=/proc/self/cwd --port="$port" "${@:2}" <<<"$1")
}

# The same for any member. It prints an error in place of the rows: sql_at ADDRESS PORT STATEMENT [ARGUMENT_OF_PSQL...]
# With the argument `--set=host=h1`, psql replaces :'host' in the statement by a quoted string.
sql_at() {
    local password output status
    while IFS= read -r password; do
        status=0
        output=$(PGPASSWORD=$password run_psql --host="$1" --port="$2" "${@:4}" <<<"$3" 2>&1) || status=$?
        is_wrong_password "$output" || break
    done < <(printf '%s\n' "${POSTGRES_PASSWORD:-}" && cat "$OTHER_PASSWORDS" 2>/dev/null)

    # During a rotation, only a login shows which password the primary has.
    if [[ $status = 0 && $HEARSAY_ROLE = standby && "$1 $2" = "${PRIMARY[*]}" ]]; then save_password "$password"; fi

    if ((status)); then short_error "$output"; else echo "$output"; fi
    return "$status"
}

is_wrong_password() { [[ $1 = *'password authentication failed'* || $1 = *'no password supplied'* ]]; }

# Prints the cause in the output of a failed psql, as one line. Rows may precede it, and psql is silent if it is late.
short_error() {
    local line
    line=$(grep -m 1 -E '^(psql:|ERROR:|FATAL:|[a-z]+: )|closed the connection' <<<"$1") || line='timeout expired'
    sed -E 's/^psql:.* failed: //; s/^psql:[^ ]* //; s/^(FATAL|ERROR|error): +//' <<<"$line"
}

# Prints a position in the WAL, such as 0/16B3748, as a number of bytes.
lsn_bytes() { echo $((16#${1%/*} << 32 | 16#${1#*/})); }

# Repeats a command until it succeeds, for a limited time: retry SECONDS COMMAND...
retry() {
    local deadline=$((SECONDS + $1))
    until "${@:2}"; do
        ((SECONDS < deadline)) || return 1
        sleep 0.1
    done
}

# shellcheck shell=bash
# Finds what a promotion puts at stake: commits that no standby has confirmed, and what PostgreSQL does not replicate.
# shellcheck source=control/server/stacks/postgres/replication.sh
. "$HEARSAY_STACK/replication.sh"

# ---- commits ----

# This file has the number of standbys that save each commit of the primary, as this standby has last seen it there. The
# service's settings cannot tell: the primary may have missed a change, and ALTER SYSTEM overrides them.
SYNCHRONY=$HEARSAY_ROOT/synchrony

# Returns the number of standbys that commits wait for, and then the number that have saved a commit afterwards.
SYNCHRONY_QUERY="SELECT awaited, CASE WHEN setting ~* '$DURABLE_COMMIT' THEN awaited ELSE 0 END FROM
    coalesce(substring(current_setting('synchronous_standby_names') FROM '^ANY ([0-9]+)')::integer, 0) AS awaited,
    (SELECT coalesce(max(setting), 'on') FROM pg_file_settings WHERE lower(name) = 'synchronous_commit' AND applied)
        AS configured (setting)"

saved_synchrony() { cat "$SYNCHRONY" 2>/dev/null || echo 0; }

has_received() { [ "$(sql "SELECT pg_last_wal_receive_lsn() >= '$1'")" = t ]; }

save_synchrony() {
    local response count position
    response=$(sql_at "${PRIMARY[@]}" "$SYNCHRONY_QUERY; SELECT pg_current_wal_flush_lsn()") || return 0
    read -r _ count position <<<"${response//$'\n'/ }"

    # A higher number says nothing about the commits before it, until this member has them.
    ((count <= $(saved_synchrony))) || retry 2 has_received "$position" || return 0
    write_file "$SYNCHRONY" <<<"$count" || rm -f "$SYNCHRONY"
}

# Prints the users and databases whose sessions do not wait for a standby by default.
hasty_committers() {
    sql "SELECT DISTINCT coalesce('the user ' || rolname, 'the database ' || datname, 'all users')
        FROM pg_db_role_setting CROSS JOIN unnest(setconfig) AS setting
            LEFT JOIN pg_roles ON pg_roles.oid = setrole LEFT JOIN pg_database ON pg_database.oid = setdatabase
        WHERE split_part(setting, '=', 1) = 'synchronous_commit' AND split_part(setting, '=', 2) !~* '$DURABLE_COMMIT'
        ORDER BY 1" | summarise
}

# ---- unlogged tables ----

UNLOGGED="FROM pg_class, concat(current_database(), '.', oid::regclass) AS name
    WHERE relpersistence = 'u' AND relkind = 'r' ORDER BY name"

# Only a primary can read these tables. psql runs each row of this query as a statement.
# shellcheck disable=SC2034
FILLED_UNLOGGED_QUERY="SELECT format('SELECT %L FROM ONLY %s LIMIT 1', name, oid::regclass) $UNLOGGED \\gexec"
# shellcheck disable=SC2034
ALL_UNLOGGED_QUERY="SELECT name $UNLOGGED"

# Runs a query in each database of a member, and prints the rows: in_all_databases QUERY sql|sql_at [ADDRESS PORT]
in_all_databases() {
    local names name
    # Within a URI, any name can be written in hexadecimal. A limit of -2 marks a database that is half dropped.
    names=$("${@:2}" "SELECT regexp_replace(encode(convert_to(datname, 'UTF8'), 'hex'), '..', '%\\&', 'g')
        FROM pg_database WHERE datallowconn AND datconnlimit <> -2 ORDER BY datname") || return
    for name in $names; do
        SQL_TIMEOUT=30 "${@:2}" "$1" --dbname="postgresql:///$name" || return
    done
}

# ---- replication slots ----

# Prints this member's slots that nobody reads, and that keep more WAL than the member would keep anyway.
abandoned_slots() {
    sql "SELECT slot_name FROM pg_replication_slots WHERE NOT active AND pg_last_wal_replay_lsn() - restart_lsn >
        greatest(pg_size_bytes(current_setting('wal_keep_size')), pg_size_bytes(current_setting('wal_segment_size')))
        ORDER BY 1" | summarise
}

# ---- text ----

# Joins the first lines of the input with commas, and counts the rest.
summarise() {
    awk 'NF && ++count <= 3 { printf "%s%s", (count > 1 ? ", " : ""), $0 }
        END { if (count > 3) printf " and %d more", count - 3 }'
}

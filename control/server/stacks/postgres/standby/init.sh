#!/bin/bash
# Copies the data of the primary.
# shellcheck source=control/server/stacks/postgres/data.sh
. "$HEARSAY_STACK/data.sh"

version=$(sql_at "${PRIMARY[@]}" "SELECT current_setting('server_version_num')::integer / 10000") ||
    fail "cannot copy the primary on $PRIMARY_HOST: $version"

# This host may have a newer version too.
BIN=/usr/lib/postgresql/$version/bin
[ -x "$BIN/postgres" ] || fail "the primary runs PostgreSQL $version, which this host lacks: install" \
    "postgresql-$version, or set major_version=$version"

locations=$(sql_at "${PRIMARY[@]}" "SELECT pg_tablespace_location(oid) FROM pg_tablespace
    WHERE pg_tablespace_location(oid) LIKE '/%'") || fail "cannot copy the primary on $PRIMARY_HOST: $locations"

mappings=()
while IFS= read -r location; do
    [ -n "$location" ] || continue
    stage_tablespace "$location"
    mappings+=("--tablespace-mapping=${location//=/\\=}=${STAGED[-1]//=/\\=}")
done <<<"$locations"

# sql_at has saved the password that the primary accepts.
create_data "$BIN/pg_basebackup" --host="${PRIMARY[0]}" --port="${PRIMARY[1]}" --username=postgres --no-password \
    --checkpoint=fast --wal-method=stream --no-manifest "${mappings[@]}" --pgdata

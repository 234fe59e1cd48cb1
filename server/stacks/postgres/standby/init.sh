#!/bin/bash
# Copies the data of the primary.
# shellcheck source=server/stacks/postgres/replication.sh
. "$HEARSAY_STACK/replication.sh"

version=$(sql_at "${PRIMARY[@]}" "SELECT current_setting('server_version_num')::integer / 10000") ||
    fail "cannot copy the primary on $PRIMARY_HOST: $version"

# This host may have a newer version too.
BIN=/usr/lib/postgresql/$version/bin
[ -x "$BIN/postgres" ] || fail "the primary runs PostgreSQL $version, which this host lacks: install" \
    "postgresql-$version, or set major_version=$version"

# sql_at has saved the password that the primary accepts.
create_data "$BIN/pg_basebackup" --host="${PRIMARY[0]}" --port="${PRIMARY[1]}" --username=postgres --no-password \
    --checkpoint=fast --wal-method=stream --no-manifest --pgdata

#!/usr/bin/env bash
# Sends a dated backup of a provider to another site with rclone: backup.sh REMOTE
# It prints the new folder. If a store cannot be dumped, the others are sent as DATE-incomplete, and it exits with 1.
#
#   HEARSAY_HOME_DATA      the provider's folder, if it uses SQLite      -> provider.backup
#   HEARSAY_HOME_DATABASE  its PostgreSQL                                -> database.dump
#   HEARSAY_HOME_SERIES    its history stores: REGION=URL REGION=URL     -> series-REGION.dump or series-REGION/
#   INFLUX_BACKUP_PORT     the port of InfluxDB's bind-address; by default 8088
#
# The files contain secrets, and are not encrypted. No old backup is deleted or replaced, so each provider needs a
# REMOTE of its own. Restore a .dump with `pg_restore --no-owner`, and a folder with `influxd restore -portable`.
set -euo pipefail
umask 077

if [ $# != 1 ] || [[ $1 != *:* ]]; then
    echo 'usage: backup.sh REMOTE, where REMOTE is a path of rclone such as site-b:backups' >&2
    exit 2
fi
remote=$1
[[ $remote == *[:/] ]] || remote+=/
name=$(date -u +%Y-%m-%dT%H%M%SZ)
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
failed=()

# dump_postgres URL FILE
dump_postgres() (
    url=$1
    # Keeps the password out of the process list.
    if [[ $url =~ ^([^/]*//[^:/@]*):([^/]*)(@.*)$ ]]; then
        url=${BASH_REMATCH[1]}${BASH_REMATCH[3]}
        password=${BASH_REMATCH[2]//\\/\\\\}
        printf -v PGPASSWORD %b "${password//%/\\x}"
        export PGPASSWORD
    fi
    PGCONNECT_TIMEOUT=${PGCONNECT_TIMEOUT:-30} pg_dump --no-password --format custom --file "$2" --dbname "$url"
)

# dump_influx URL FOLDER
dump_influx() {
    [[ $1 =~ ^[^/]*//([^/]*@)?(\[[^]]*\]|[^:/]+)(:[0-9]+)?/([^?]+) ]] || return 1
    local host=${BASH_REMATCH[2]} database=${BASH_REMATCH[4]} port=${INFLUX_BACKUP_PORT:-8088}
    # influxd would retry a closed port for minutes.
    timeout 30 bash -c ": </dev/tcp/\$1/\$2" connect "${host//[][]/}" "$port" &&
        influxd backup -portable -host "$host:$port" -db "$database" "$2" >&2
}

# Leaves no partial dump behind: attempt STORE FILE COMMAND...
attempt() {
    "${@:3}" "$folder/$2" || { failed+=("$1") && rm -rf "${folder:?}/$2"; }
}

if [ -n "${HEARSAY_HOME_DATABASE:-}" ]; then
    read -r url <<<"$HEARSAY_HOME_DATABASE"
    attempt 'the database' database.dump dump_postgres "$url"
else
    attempt 'the database' provider.backup hearsay-home backup >&2
fi

read -r -d '' -a stores <<<"${HEARSAY_HOME_SERIES:-}" || true
for store in "${stores[@]}"; do
    region=${store%%=*} url=${store#*=}
    if [[ $store != *=* || ! $region =~ ^[a-z0-9_-]+$ ]]; then
        failed+=('an entry of HEARSAY_HOME_SERIES that is not REGION=URL')
        continue
    fi
    case ${url,,} in
        postgres://* | postgresql://*) attempt "the region $region" "series-$region.dump" dump_postgres "$url" ;;
        http://* | https://*) attempt "the region $region" "series-$region" dump_influx "$url" ;;
        *) failed+=("the region $region, whose kind of store is unknown") ;;
    esac
done

for store in "${failed[@]}"; do echo "backup.sh: cannot dump $store" >&2; done
[ "${#failed[@]}" = 0 ] || name+=-incomplete
if [ -n "$(ls -A "$folder")" ]; then
    # Another provider may have started in the same second.
    rclone copy --immutable "$folder" "$remote$name"
    echo "$remote$name"
fi
[ "${#failed[@]}" = 0 ]

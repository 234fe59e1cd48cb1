# shellcheck shell=bash
# The parts of surroundings.sh with PostgreSQL and PgBouncer.
# shellcheck disable=SC2154 # That script sets the variables.

# Both refuse to run as root.
unprivileged=(env)
[ "$(id -u)" != 0 ] || unprivileged=(setpriv --reuid nobody --regid nogroup --clear-groups)
database=hearsay:secret@localhost:15432/postgres

sql() { psql -XAtq -h "$work/pg" -p 15432 -U hearsay postgres -c "$1"; }

# Starts PostgreSQL for one kind of TCP connection: start_postgres KIND CERTIFICATE KEY [FLAG...]
start_postgres() {
    stop_all
    if [ ! -d pg ]; then
        mkdir pg
        [ "$(id -u)" != 0 ] || chown nobody pg
        echo secret >password
        quietly "${unprivileged[@]}" initdb --no-sync --username hearsay --pwfile password --auth scram-sha-256 \
            --encoding UTF8 --locale C.UTF-8 --pgdata pg/data
    fi
    printf 'local all all trust\n%s all all 127.0.0.0/8 scram-sha-256\n' "$1" >pg/data/pg_hba.conf
    install -m 600 -o "$(stat -c %U pg)" "$2" pg/data/server.crt
    install -m 600 -o "$(stat -c %U pg)" "$3" pg/data/server.key
    start postgres "${unprivileged[@]}" postgres -D pg/data -k "$work/pg" -h 127.0.0.1 -p 15432 -c ssl=on -c fsync=off \
        "${@:4}"
    eventually sql 'SELECT 1'
}

run_server() { HOME=$work hearsay server --data on-postgres --http "$api" --listen "$listen" --database "$1"; }

# Checks that a server starts, and whether its connections are encrypted. psql must agree: connects t|f URL
connects() {
    local url=postgres://$2
    local others="FROM pg_stat_ssl JOIN pg_stat_activity USING (pid) WHERE application_name ~ '^process'"
    [ "$(HOME=$work psql -XAt "$url" -c 'SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()')" = "$1" ] ||
        fail "libpq differs for $url"
    HOME=$work start server "$program" server --data on-postgres --http "$api" --listen "$listen" --database "$url"
    eventually grep serving server.log
    [ "$(sql "SELECT DISTINCT ssl $others")" = "$1" ] || fail "encryption is not '$1' for $url"
    stop server
    echo "encrypted=$1 $2"
}

# Checks that a server does not start. psql must agree: fails TEXT URL
fails() {
    refused '' env HOME="$work" psql -X "postgres://$2" -c 'SELECT 1' >/dev/null
    refused "$1" run_server "postgres://$2"
}

part_postgres() {
    local by_address=${database/localhost/127.0.0.1} mode
    authority ca
    authority other
    issue ca db.pem db.key

    step 'PostgreSQL with hostssl'
    start_postgres hostssl db.pem db.key
    connects t "$database"
    for mode in allow prefer require; do connects t "$database?sslmode=$mode"; done
    connects t "$database?sslmode=require&channel_binding=require"
    connects t "$by_address?sslmode=verify-ca&sslrootcert=ca.pem"
    connects t "$database?sslmode=verify-full&sslrootcert=ca.pem"
    connects f "/postgres?host=$work/pg&port=15432&user=hearsay&sslmode=verify-full"
    fails 'no encryption' "$database?sslmode=disable"
    fails 'is not for 127.0.0.1' "$by_address?sslmode=verify-full&sslrootcert=ca.pem"
    fails 'needs an authority' "$database?sslmode=verify-ca"
    for mode in require verify-ca verify-full; do
        fails 'is not from an authority' "$database?sslmode=$mode&sslrootcert=other.pem"
    done
    install -D ca.pem .postgresql/root.crt
    connects t "$database?sslmode=verify-full"
    rm -r .postgresql

    step 'a job over TLS, with an authority of the system'
    sql 'CREATE DATABASE jobs'
    rm -rf server hosts login.toml
    cp ca.pem system.pem
    serve --database "postgres://${database%/*}/jobs?sslrootcert=system"
    enrol 1
    hearsay exec --on h1 -- true

    step 'PostgreSQL without TLS, with TLS 1.2, and with hostnossl'
    start_postgres host db.pem db.key -c ssl=off
    connects f "$database"
    fails 'does not support TLS' "$database?sslmode=require"
    start_postgres hostssl db.pem db.key -c ssl_max_protocol_version=TLSv1.2
    connects t "$database?sslmode=verify-full&sslrootcert=ca.pem"
    start_postgres hostnossl db.pem db.key
    connects f "$database"

    step "the certificates of PostgreSQL's manual: self-signed, and with only a common name"
    quietly openssl req -new -x509 -days 1 -nodes -text -out db.pem -keyout db.key -subj /CN=localhost
    start_postgres hostssl db.pem db.key
    connects t "$database?sslmode=verify-full&sslrootcert=db.pem"
    quietly openssl req -new -nodes -text -out db.csr -keyout db.key -subj /CN=localhost
    quietly openssl x509 -req -in db.csr -text -days 1 -CA ca.pem -CAkey ca.key -CAcreateserial -out db.pem
    start_postgres hostssl db.pem db.key
    connects t "$database?sslmode=require"
    connects t "$database?sslmode=verify-full&sslrootcert=ca.pem"
    fails 'is not from an authority' "$database?sslmode=verify-ca&sslrootcert=other.pem"
}

# start_pgbouncer MODE [SETTING...]
start_pgbouncer() {
    [ -z "${pids[pgbouncer]:-}" ] || stop pgbouncer
    echo '"hearsay" "secret"' >users
    printf '%s\n' '[databases]' 'pooled = host=127.0.0.1 port=15432' '[pgbouncer]' 'listen_addr = 127.0.195.5' \
        'unix_socket_dir =' 'auth_type = scram-sha-256' 'auth_file = users' "pool_mode = $1" "${@:2}" >pgbouncer.ini
    start pgbouncer "${unprivileged[@]}" pgbouncer pgbouncer.ini
    eventually is_listening 127.0.195.5 6432
}

part_pgbouncer() {
    local url=postgres://hearsay:secret@127.0.195.5:6432/pooled setting
    authority ca
    issue ca db.pem db.key
    start_postgres host db.pem db.key
    sql 'CREATE DATABASE pooled'

    step 'PgBouncer in transaction mode is refused, and its other clients notice nothing'
    for setting in 'default_pool_size = 1' 'server_round_robin = 0' 'server_round_robin = 1'; do
        start_pgbouncer transaction "$setting"
        # This fills the pool.
        echo 'SELECT pg_sleep(0.1)' | quietly pgbench --no-vacuum --client 4 --transactions 1 --file - "$url"
        refused 'pooler in transaction mode' run_server "$url"
        [ "$(psql -XAt "$url" -c 'SHOW transaction_read_only' -c 'SHOW lock_timeout' | xargs)" = 'off 0' ] ||
            fail 'the server changed a session of the pool'
        [ "$(sql "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory'")" = 0 ] || fail 'the server left a lock'
    done
    start_pgbouncer statement
    refused 'statement pooling' run_server "$url"

    step 'PgBouncer in session mode'
    start_pgbouncer session 'default_pool_size = 1'
    refused 'a pooler has free sessions' run_server "$url"
    start_pgbouncer session 'default_pool_size = 6'
    rm -rf server hosts login.toml
    serve --database "$url"
    enrol 1
    hearsay exec --on h1 -- true
}

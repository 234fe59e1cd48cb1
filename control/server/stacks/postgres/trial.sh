# shellcheck shell=bash
# Tries to start a second server with the new files, while the member runs on. `postgres -C` checks only each parameter
# by itself, and reads no rules, libraries or certificates.
#
# The trial's folder has a control file, but no WAL and no tables. So its server does all that precedes the recovery,
# and then exits. It serves nobody, and runs none of the user's commands, such as `archive_command`.
# shellcheck source=control/server/stacks/postgres/postgres.sh
. "$HEARSAY_STACK/postgres.sh"

TRIAL=$HEARSAY_ROOT/trial

OPTIONS=(--logging-collector=off --log-destination=stderr --log-min-messages=warning --log-line-prefix=
    --log-error-verbosity=default --lc-messages=C --unix-socket-directories=. --listen-addresses= --huge-pages=off)
# Unless Linux overcommits, the running member may leave no room for a second set of buffers.
[ "$(cat /proc/sys/vm/overcommit_memory)" != 2 ] || OPTIONS+=(--shared-buffers=16MB)

make_folder() {
    local path
    rm -rf "$TRIAL"
    mkdir -m 700 "$TRIAL" "$TRIAL"/{global,pg_dynshmem,pg_notify,pg_tblspc}
    cp "$DATA/global/pg_control" "$TRIAL/global"

    # Settings may name the user's own files in the data, such as `server.crt`.
    for path in "$DATA"/*; do
        case ${path##*/} in
        base | global | pg_* | postmaster.* | *.signal | backup_label* | tablespace_map* | current_logfiles) ;;
        *) ln -s "$path" "$TRIAL" ;;
        esac
    done
}

# Returns whether a server gets as far as the recovery, and sets `output`: try_server [OPTION...]
try_server() {
    output=$(timeout 30 env --unset=POSTGRES_PASSWORD "$BIN/postgres" -D "$TRIAL" "${OPTIONS[@]}" "$@" \
        --config-file="$HEARSAY_CONFIG/postgresql.conf" --hba-file="$HEARSAY_CONFIG/pg_hba.conf" 2>&1) || true
    [[ $output = *'startup process'* ]]
}

# Prints why the trial has failed. The error about a bad rule only sums up, and follows the cause and its context.
cause() {
    awk '{ text = $0; sub(/^[A-Z]+: +/, "", text) }
        /^LOG:/ { message = text }
        /^CONTEXT: .*pg_hba.conf/ { cause = "hba: " message }
        /^(FATAL|PANIC):/ { if (!cause || !/pg_hba.conf/) cause = text; exit }
        END { print cause ? cause : "the server does not start" }' <<<"$output"
}

check_start() {
    local libraries
    # Each session loads the second kind, and a missing one would turn all clients away.
    libraries=$(for kind in shared session; do
        configured "$HEARSAY_CONFIG" "${kind}_preload_libraries" 2>/dev/null
    done | sed '/^$/d' | paste -s -d ,)
    try_server --shared-preload-libraries="$libraries" || fail "PostgreSQL refuses the settings: $(cause)"
}

# A server only warns about an address at which it cannot listen, as long as it has another.
check_addresses() {
    local problems present=$HEARSAY_ROOT/postgresql.conf pattern='^(listen_addresses|port) ='
    [ "$(grep -sE "$pattern" "$present")" != "$(grep -E "$pattern" "$HEARSAY_CONFIG/postgresql.conf")" ] || return 0

    try_server --listen-addresses="$LISTEN_ADDRESSES" || true
    problems=$(sed -nE 's/^LOG: +(could not (bind|translate) .*)/\1/p' <<<"$output")
    # The member itself has its present port.
    ! grep -qsx "port = $PORT" "$present" || problems=$(sed '/already in use/d' <<<"$problems")
    [ -z "$problems" ] || fail "PostgreSQL cannot listen on port $PORT: ${problems%%$'\n'*}"
}

try_settings() {
    trap 'rm -rf "$TRIAL"' EXIT
    make_folder
    check_start
    check_addresses
}

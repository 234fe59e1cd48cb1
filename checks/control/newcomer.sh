#!/usr/bin/env bash
# An administrator who gives only the flags that a command, a refusal or the manual asks for loses no data.
# programs: hearsay
# needs: docker apt:jq apt:strip=binutils apt:busybox=busybox-static apt:psql=postgresql-client
# minutes: 20
#
# The defaults are under test, so no command here may get a flag that only makes it quicker.
# shellcheck source=checks/patching/stock.sh
. "$(dirname "${BASH_SOURCE[0]}")/../patching/stock.sh"
# shellcheck source=checks/services/members.sh
. "$repository/checks/services/members.sh"

command_seconds=3000

# ---- the administrator ----

# Runs a command, prints it with its output, and keeps that output for `said`.
tries() {
    echo "\$ hearsay $*"
    hearsay "$@" 2>&1 | tee command.out
}

does() { tries "$@" || fail "hearsay $* has failed"; }
said() { grep -qF -- "$1" command.out || fail "the last command did not say '$1'"; }

# A command exits with 1, and says this: cannot TEXT ARGUMENT...
cannot() {
    local status=0
    tries "${@:2}" || status=$?
    [ "$status" = 1 ] || fail "hearsay ${*:2}: expected exit code 1, got $status"
    said "$1"
}

# ---- the application ----

# Like much software, `notes` keeps its data beside its program.
# It confirms each note in a file that no update touches, so that a lost note can be found.
write_application() {
    mkdir -p notes/{bin,data}

    cat >notes/bin/notes <<'END'
#!/bin/sh
set -e
cd "$(dirname "$0")/.."
cp VERSION /var/log/notes/version
while sleep 0.5; do
    note=$(date +%s%N)
    echo "$note" >>data/notes
    echo "$note" >>/var/log/notes/confirmed
    [ ! -e BROKEN ]
done
END
    chmod +x notes/bin/notes

    cat >files/etc/systemd/system/notes.service <<'END'
[Service]
ExecStart=/opt/notes/current/bin/notes
LogsDirectory=notes
Restart=on-failure

[Install]
WantedBy=multi-user.target
END
}

# The newest release that has been packed.
release=0

# Packs the next release, and sets $update to the command that installs it. A broken one crashes after its first note.
pack() {
    release=$((release + 1))
    echo "$release" >notes/VERSION
    rm -f notes/BROKEN
    [ "${1:-}" != broken ] || touch notes/BROKEN

    tar -czf "notes-$release.tar.gz" notes
    update=(update "notes=$release" --archive "notes-$release.tar.gz" --into /opt/notes --on all)
}

need_application() {
    [ "$release" = 0 ] || return 0
    write_application
    each add_unit

    pack
    does "${update[@]}" --service notes
    each keeps_notes "$release"
}

add_unit() {
    docker cp files/etc/systemd/system/notes.service "$name-$1:/etc/systemd/system"
    run "$1" 'systemctl enable notes'
}

# A host runs this release, still writes, and has each note that it has confirmed: keeps_notes HOST RELEASE
keeps_notes() {
    is "$2" on "$1" 'cat /var/log/notes/version'

    # Without a further note, an application that is down would pass.
    on "$1" 'cat /var/log/notes/confirmed' >"$1.confirmed"
    eventually has_written "$1"

    on "$1" 'cat /opt/notes/current/data/notes' >"$1.notes"
    is '' grep -vxFf "$1.notes" "$1.confirmed"
}
has_written() { [ "$(on "$1" 'wc -l </var/log/notes/confirmed')" -gt "$(wc -l <"$1.confirmed")" ]; }

# ---- the database ----

need_database() {
    [ -z "${POSTGRES_PASSWORD:-}" ] || return 0
    # Its output has all of apt's, from each host.
    quietly hearsay service add db --stack postgres --on h1,h2,h3

    POSTGRES_PASSWORD=$(hearsay service password db)
    export POSTGRES_PASSWORD
}

# Prints the hosts that have a role: members ROLE
members() { status db ".members[] | select(.role == \"$1\") | .host"; }
first_standby() { members standby | sed -n 1p; }

database_is_healthy() {
    local server
    # The client is about to read from each server, so the word of `status` is not enough.
    for server in $(endpoints db 5432); do eventually pg_isready --dbname "postgresql://$server"; done

    await 'healthy healthy healthy' status db '[.members[].state] | join(" ")'
}

# Runs a command while a client writes. Each member must then have all rows that were acknowledged, also earlier.
under_load() {
    local servers
    database_is_healthy
    mapfile -t servers < <(endpoints db 5432)
    start_writing postgres --every 0.1 --ledger postgres.ledger "${servers[@]}"
    # The client gives no verdict on a few rows.
    sleep 5

    "$@"
    database_is_healthy
    stop_writing
}

# Promotes a standby. Which one has the most data is chance, so a refusal may name the other.
promote_standby() {
    local first second
    read -r first second < <(members standby | xargs)

    if tries service promote db "$first"; then return; fi
    said 'has more'
    does service promote db "$second"
}

# ---- parts ----

check_application() {
    need_application

    # Nobody has said yet where the data is.
    pack
    cannot --shared "${update[@]}"
    each keeps_notes $((release - 1))
    does "${update[@]}" --shared data
    each keeps_notes "$release"

    # From here on, the hosts must remember the unit and the shared folder.
    pack broken
    cannot ROLLED_BACK "${update[@]}"
    each keeps_notes $((release - 1))

    # These two let the hosts delete the release in which the first notes were written.
    for _ in 1 2; do
        pack
        does "${update[@]}"
        each keeps_notes "$release"
    done
    does health
}

lose_primary() {
    local primary
    primary=$(members primary)
    docker kill "$name-$primary" >/dev/null
    await 2 connected
    promote_standby

    docker start "$name-$primary" >/dev/null
    all_connected
}

check_failover() {
    need_database
    under_load lose_primary
}

# Deletes the data under a running member, as a failed disk does.
empty_storage() {
    run "$1" 'find /var/lib/hearsay/agent/services/db/*/storage -mindepth 1 -delete'
    await_text 'is lost' hearsay service status db
    cannot 'is lost' service status db
}

repair_standby() {
    empty_storage "$(first_standby)"
    cannot --force service start db
    does service start db --force
}

repair_primary() {
    empty_storage "$(members primary)"
    # The standby's repair is the obvious mistake here. It must not let an empty primary overrule the standbys.
    cannot promote service start db --force
    promote_standby
}

check_storage() {
    need_database
    under_load repair_standby
    under_load repair_primary
}

boots() { docker inspect --format '{{.RestartCount}}' "$name-$1"; }
note_boots() { boots "$1" >"$1.boots"; }
has_rebooted_once() { is $(($(<"$1.boots") + 1)) boots "$1"; }

patch_and_reboot() {
    does patch ls --on all
    does patch apply --on all
    everywhere 0 on 'apt-get --simulate upgrade | grep -c ^Inst'

    each note_boots
    does reboot --on all
    each has_rebooted_once
}

# Without the right to reboot this machine, a container's `reboot` only ends the container. Docker starts it again.
allow_reboots() { docker update --restart always "$name-$1" >/dev/null; }

check_maintenance() {
    need_application
    need_database
    each allow_reboots
    # Only now, so that PostgreSQL is among the packages to patch.
    each add_security

    under_load patch_and_reboot
    each keeps_notes "$release"
}

log_in_as() { HEARSAY_LOGIN=$1.toml tries login "http://127.0.0.1:$((port + 1))" --name "$1" <<<"password of $1"; }

# Neither Olga's login, nor her token, nor her password lets her in.
olga_is_out() {
    local login
    for login in olga.toml olga-token.toml; do
        if HEARSAY_LOGIN=$login tries exec --on all -- touch /olga; then fail "$login still works"; fi
    done
    if log_in_as olga; then fail "Olga's password still works"; fi
    everywhere '' on 'find /olga 2>/dev/null'
}

restore_server() {
    kill "$server_process"
    wait "$server_process" || true
    mv -T server server.replaced
    does server restore backup.tar.gz --data server

    # This logs in with the new password of `admin`.
    start_server "$gateway"
    all_connected
}

go_back() {
    local promoted
    does server backup backup.tar.gz --data server

    promote_standby
    promoted=$(members primary)
    does account rm olga
    olga_is_out

    restore_server
    olga_is_out

    # The backup has the former primary.
    await_text "service promote db $promoted" hearsay service status db
    cannot "service promote db $promoted" service restart db
    does service promote db "$promoted"

    does account ls
    does token ls
    does account confirm paul
    olga_is_out
    log_in_as paul || fail 'Paul cannot log in, although he is confirmed'

    does account rm olga
    olga_is_out
}

check_restore() {
    local person
    need_application
    need_database

    for person in olga paul; do
        does account add "$person" --role operator <<<"password of $person"
        log_in_as "$person"
    done
    hearsay token add --account olga --name script >olga-token.toml
    HEARSAY_LOGIN=olga.toml does exec --on all -- true
    HEARSAY_LOGIN=olga-token.toml does exec --on all -- true

    under_load go_back
    each keeps_notes "$release"
}

start_stock
# The server is the only background job with this flag.
server_process=$(jobs -p '%?--listen')

checks \
    application 'an application keeps its data through four updates, one of which is broken' \
    failover 'PostgreSQL loses no acknowledged row when its primary dies and a standby is promoted' \
    storage "the manual's repairs bring back a standby and a primary whose storage is empty" \
    maintenance 'all hosts are patched and rebooted, and neither a note nor a row is lost' \
    restore 'a removed operator stays out when an older backup of the server is restored'

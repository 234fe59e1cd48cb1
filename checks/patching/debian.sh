#!/usr/bin/env bash
# Updates and patches of Debian's nginx, Redis, PostgreSQL and Exim, among the units that depend on them.
# programs: hearsay
# needs: docker apt:jq apt:strip=binutils apt:busybox=busybox-static
# minutes: 10
# shellcheck source=checks/patching/stock.sh
. "$(dirname "${BASH_SOURCE[0]}")/stock.sh"

# Starts a unit that runs a line of shell: unit HOST NAME LINE [SETTING]
unit() {
    printf '%s\n' '[Unit]' "${4:-}" '[Service]' "ExecStart=/bin/sh -c '$3'" '[Install]' WantedBy=multi-user.target |
        docker exec --interactive "$name-$1" sh -c "cat >/etc/systemd/system/$2.service"
    run "$1" "systemctl daemon-reload && systemctl enable --now $2"
}
remove_unit() { run "$1" "systemctl disable --now $2; rm /etc/systemd/system/$2.service; systemctl reset-failed"; }

# An update of a host to the newest version, or the same one again: renew HOST PACKAGE ARGUMENT...
renew() { begin "$2=$(newest "$1" "$2")" --apt --on "$1" --force --ready 6s --soak 2s "${@:3}"; }

note_states() { for host in "${hosts[@]}"; do on "$host" state >"$host.state"; done; }
is_as_noted() { has_state "$1" "$1.state"; }

check_dependents() {
    local update
    unit h2 shop 'test ! -e /run/closed && exec sleep infinity' Requires=redis-server.service
    unit h2 resting 'exec sleep infinity' Requires=redis-server.service
    run h2 'systemctl stop resting'
    unit h2 other \
        'until systemctl is-active redis-server | grep -qx "inactive\\\\|activating"; do sleep 0.05; done; false'
    renew h2 redis-server --service redis-server
    ends 0 SUCCESSFUL
    update=$id
    is 'active inactive failed' on h2 'systemctl is-active shop resting other | xargs'
    roll_back "$update"
    is 'active inactive' on h2 'systemctl is-active shop resting | xargs'

    # Only the new version keeps it from starting.
    run h2 "echo 'DPkg::Post-Invoke { \"if [ -e /run/closed ]; then rm /run/closed; else touch /run/closed; fi\"; };' \
        >/etc/apt/apt.conf.d/toggle"
    renew h2 redis-server --service redis-server
    ends 1 ROLLED_BACK
    says 'shop.service is failed'
    is active on h2 'systemctl is-active shop'
    run h2 'rm /etc/apt/apt.conf.d/toggle'
    for unit in shop resting other; do remove_unit h2 "$unit"; done
}

check_parts() {
    local settings=/etc/postgresql/15/main/postgresql.conf failed
    run h3 "echo 'no_such_setting = 1' >>$settings"
    renew h3 postgresql-15 --service postgresql
    # The old version cannot start with that setting either.
    ends 1 INCONSISTENT
    says 'postgresql@15-main.service is failed'
    failed=$id
    run h3 "sed -i /no_such_setting/d $settings"
    roll_back "$failed"
    run h3 'pg_isready'

    renew h3 postgresql-15 --service postgresql --every 1s
    ends 0 SUCCESSFUL
    run h3 'pkill -9 -x postgres'
    await_text 'postgresql@15-main.service is failed' hearsay health postgresql-15
    run h3 'systemctl restart postgresql'
    roll_back "$id"
}

check_init_script() {
    local update
    run h1 "$apt_get install --no-install-recommends exim4-daemon-light"
    run h1 "touch /run/armed && echo 'DPkg::Post-Invoke { \"! rm /run/armed || touch /run/new\"; };' \
        >/etc/apt/apt.conf.d/once"
    renew h1 libgnutls30 --check '! rm /run/new || pkill -x exim4'
    ends 1 ROLLED_BACK
    says 'the daemon of exim4.service has exited'
    is running on h1 'systemctl show --property SubState --value exim4'

    run h1 'rm /etc/apt/apt.conf.d/once && systemctl stop exim4'
    renew h1 exim4-daemon-light --service exim4 --every 1s
    ends 0 SUCCESSFUL
    update=$id
    run h1 'pkill -x exim4'
    await_text 'the daemon of exim4.service has exited' hearsay health exim4-daemon-light
    begin "exim4-daemon-light=$(version h1 exim4-daemon-light)" --apt --service exim4 --on h1 --ready 2s
    ends 1 'FAILED|ROLLED_BACK'
    says 'the daemon of exim4.service has exited'
    roll_back "$update"
    run h1 "$apt_get purge 'exim4*'"
}

check_bookkeeping() {
    run h1 "echo 'DPkg::Post-Invoke { \"echo ran >>/run/hook\"; };' >/etc/apt/apt.conf.d/hook"
    renew h1 libssl3
    ends 0 SUCCESSFUL
    is true shown '.hosts[0].stale | contains(["nginx.service"])'
    says 'still use replaced files'
    roll_back "$id"
    is 'ran ran' on h1 'xargs </run/hook'
    is 2 on h1 "grep -c '^Commandline: .*components/libssl3' /var/log/apt/history.log"
    run h1 'rm /etc/apt/apt.conf.d/hook && systemctl restart nginx'
}

check_downgrade() {
    local old
    old=$(oldest h1 nginx)
    [ "$old" != "$(newest h1 nginx)" ] || { skip 'Debian has one version of nginx today' && return; }
    run h1 "$apt_get install nginx"
    succeeds "nginx=$old" --apt --service nginx --on h1 --soak 0s
    is "$old" version h1 nginx-common
    is 'active' on h1 'apt-get check && systemctl is-active nginx'
}

check_fleet() {
    local redis patch
    redis=$(version h2 redis-server)
    succeeds "redis-server=$redis" --apt --service redis-server --check 'redis-cli ping' --every 1s --on h2 --soak 0s
    hearsay patch ls --on all --security | tee pending.out
    grep -q ' security  *h1, h2, h3$' pending.out || { skip 'Debian has no security update today' && return; }
    note_states

    patches 1 ROLLED_BACK apply --security "${pace[@]}" --ready 4s --soak 1s --check "[ \$(uname -n) != h3 ]"
    all_are restored
    each is_as_noted

    patches 0 SUCCESSFUL apply --security "${pace[@]}" --soak 2s --restart-stale
    cat update.out
    patch=$id
    everywhere 0 on 'apt-get --simulate upgrade | grep -c "^Inst.*-security"'
    is '' shown '.hosts[].stale // [] | .[] | select(test("^(nginx|redis|postgres)"))'
    await_text "$(version h2 redis-server)  healthy" hearsay health redis-server
    is 0 eval 'hearsay patch ls --security --no-refresh --json | jq ".packages | length"'
    patches 0 SUCCESSFUL apply --security --on all --soak 0s --no-refresh
    says '3 unchanged'

    patches 0 ROLLED_BACK rollback "$patch"
    each is_as_noted
    await_text "$redis  healthy" hearsay health redis-server
}

# Kills a program on h2 once dpkg has done something to some packages: kill_during WORD COUNT COMMAND
kill_during() {
    note_states
    run h2 ': >/var/log/dpkg.log'
    begin_as patch apply --security --on h2 --soak 0s --no-refresh
    run h2 "timeout 300 sh -c 'until [ \$(grep -c \" $1 \" /var/log/dpkg.log) -ge $2 ]; do sleep 0.02; done' && $3"
    wait "$updating" || true
    id=$(hearsay patch history --json --limit 1 2>/dev/null | jq .id)
    await true shown '.ended_at != null'
    echo "$3 after $2 times $1: $(shown .state)"
    case $(shown .state) in
        SUCCESSFUL)
            is 0 on h2 'apt-get --simulate upgrade | grep -c "^Inst.*-security"'
            patches 0 ROLLED_BACK rollback "$id"
            ;;
        ROLLED_BACK) ;;
        *) fail "$(hearsay patch show "$id")" ;;
    esac
    is_as_noted h2
}

check_kills() {
    [ "$(on h2 'apt-get --simulate upgrade | grep -c ^Inst')" -ge 8 ] ||
        { skip 'Debian has few updates today' && return; }
    kill_during upgrade 2 'systemctl kill --signal KILL --kill-who main hearsay-host'
    kill_during upgrade 4 'pkill -9 -x apt-get'
    kill_during half-installed 5 'pkill -9 -x dpkg'
    kill_during configure 7 "pkill -9 -x 'dpkg|apt-get|hearsay|exe'"
}

start_stock
declare -A own=([h1]=nginx [h2]=redis-server [h3]=postgresql-15)
install_own() { run "$1" "$apt_get install --no-install-recommends ${own[$1]}"; }
each install_own
each add_security
checks \
    dependents 'a dependent unit runs after an update and its rollback, or fails the update; others do not count' \
    parts 'a failed cluster of PostgreSQL fails the update, and later the health check' \
    init_script "Exim's unit stays active without its daemon, which fails an update and the health check" \
    bookkeeping "apt's hooks run, its history has the update, and nginx is named with its deleted library" \
    downgrade 'nginx goes back to an older version, and takes nginx-common along' \
    fleet 'three different hosts get their security updates, all return if the last fails, and a rollback works' \
    kills 'a patch ends all new or all old after kill -9 of the agent, apt, dpkg, or all of them'

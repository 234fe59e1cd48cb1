#!/usr/bin/env bash
# After a bad file, an absent host or a killed process, all reachable hosts have the old configuration or all the new.
# POINTS may name some of the points at which processes are killed.
# programs: hearsay
# needs: docker apt:jq apt:strip=binutils apt:busybox=busybox-static apt:apt-ftparchive=apt-utils
# minutes: 18
# shellcheck source=checks/configuration/shop.sh
. "$(dirname "${BASH_SOURCE[0]}")/shop.sh"

# The points of on-host/gate, in the order in which a host passes them.
read -ra points <<<"${POINTS:-prepare-health install-package install-check install-reload install-restart \
    install-health verify-health restore-package restore-restart}"
pace+=(--ready 10s)

# ---- set-up ----

# Makes the folder old/shop, in which all hosts are web servers, and new/shop, which differs in each kind of thing.
write_folders() {
    mkdir old
    cp -r "$example" old/shop
    rm old/shop/balancer.toml
    printf '%s\n' '[web]' "${hosts[@]}" '[cache:children]' web >old/shop/inventory/hosts.ini
    replace old/shop/web.toml 'health = "' 'health = "gate health && '
    replace old/shop/web.toml 'check = "' 'check = "gate check && '
    replace old/shop/cache.toml 'restart =' "check = \"grep -q '^-c [0-9]' /etc/memcached.conf\", restart ="

    cp -r old new
    replace new/shop/web.toml 'page_seconds = 60' 'page_seconds = 90'
    replace new/shop/web.toml 'source = "files/robots.txt"' 'absent = true'
    printf '%s\n' 'vars.cache_megabytes = 32' 'package.shop-tools = {}' 'file."/etc/shop/new" = { content = "new" }' \
        >>new/shop/cache.toml
}

add_gates() {
    run "$1" "cd /etc/systemd/system && mkdir nginx.service.d memcached.service.d &&
        printf '[Service]\nExecReload=/usr/local/bin/gate reload\n' >nginx.service.d/gate.conf &&
        printf '[Service]\nExecStartPre=+/usr/local/bin/gate restart\n' >memcached.service.d/gate.conf"
}

# Notes both states, and leaves the hosts in the old one.
set_up() {
    start_shop
    each add_gates
    write_folders
    quietly hearsay host import old/shop/inventory

    applies 'h1 h2 h3' old/shop --parallel 0
    each shows 'nginx sends max-age=60'
    each shows 'memcached active enabled'
    note old

    applies 'h1 h2 h3' new/shop --parallel 0
    each shows 'nginx sends max-age=90'
    each shows 'memcached has 32 MiB'
    each shows 'ii shop-tools 2.0'
    note new
    undo "$id"
    all_have old
}

# Makes bad/shop a copy of new/shop.
copy_new() {
    rm -rf bad
    cp -r new bad
}

# memcached exits at once if it may have no connection: make_deadly HOSTS
make_deadly() {
    copy_new
    printf '%s\n' "on = \"$1\"" 'vars.cache_connections = 0' >bad/shop/deadly.toml
}

# Every part leaves the old state, and the server knows that.
after_check() {
    all_have old
    exits 0 plan old/shop
    exits 0 drift
}

# ---- bad files ----

# bad/shop is rolled back, and leaves the hosts in these states: is_rolled_back 'STATE...' ARGUMENT...
is_rolled_back() {
    begin_apply bad/shop "${@:2}"
    ends 1 ROLLED_BACK
    is "$1" host_states
    all_have old
}

check_broken() {
    copy_new
    echo 'no_such_directive;' >>bad/shop/templates/shop.conf.j2
    note_unit_jobs
    is_rolled_back 'restored untouched untouched'
    says no_such_directive
    [[ $(unit_jobs) != *h[23]* ]] || fail "units of untouched hosts have changed: $(unit_jobs)"

    copy_new
    echo "{% if inventory_hostname == 'h3' %}no_such_directive;{% endif %}" >>bad/shop/templates/shop.conf.j2
    is_rolled_back 'restored restored restored' "${pace[@]}" "${soak[@]}"
    says no_such_directive
}

check_deadly() {
    make_deadly all
    # With the default flags.
    is_rolled_back 'restored untouched untouched'
    says memcached

    make_deadly h3
    is_rolled_back 'restored restored restored' "${pace[@]}" "${soak[@]}"
    is true shown '.reason | contains("h3") and contains("memcached")'
}

check_unhealthy() {
    copy_new
    replace bad/shop/templates/shop.conf.j2 'listen 80;' \
        "listen 80; {% if inventory_hostname == 'h3' %}return 500;{% endif +%}"
    is_rolled_back 'restored restored restored' "${pace[@]}" "${soak[@]}"
    is true shown '.reason | contains("h3") and contains("500")'
}

# The unit `group` only groups its part, as Debian's `postgresql` does, so it stays active when the daemon dies.
check_grouped() {
    local units=grouped-files/etc/systemd/system
    mkdir -p "$units" grouped
    printf '%s\n' '[Unit]' Wants=part.service '[Service]' Type=oneshot RemainAfterExit=yes ExecStart=/bin/true \
        >"$units/group.service"
    printf '%s\n' '[Unit]' PartOf=group.service '[Service]' 'ExecStart=/bin/sh /etc/part.sh' >"$units/part.service"
    for host in "${hosts[@]}"; do docker cp grouped-files/etc "$name-$host:/"; done
    each run 'echo "exec sleep infinity" >/etc/part.sh && systemctl daemon-reload && systemctl start group'

    printf '%s\n' 'on = "all"' 'file."/etc/part.sh" = { content = "exit 1", restart = "group" }' >grouped/all.toml
    begin_apply grouped "${soak[@]}"
    ends 1 ROLLED_BACK
    says part.service
    everywhere 'active active' on 'systemctl is-active group part | xargs'

    printf '%s\n' 'on = "all"' 'unit.group = { running = false }' >grouped/all.toml
    applies 'h1 h2 h3' grouped
    everywhere 'inactive inactive' on 'systemctl is-active group part | xargs'
    undo "$id"
    everywhere 'active active' on 'systemctl is-active group part | xargs'
}

# ---- absent hosts ----

power_off() {
    docker kill "$name-$1" >/dev/null
    await 2 connected
}

power_on() {
    docker start "$name-$1" >/dev/null
    all_connected
}

check_absent() {
    local skipping
    power_off h2
    exits 1 plan new/shop
    says h2
    exits 1 apply new/shop
    says h2
    says --skip-absent
    has h1 old
    has h3 old

    exits 4 plan new/shop --skip-absent --json
    is h2 printed '.skipped[]'
    applies 'h1 h3' new/shop --skip-absent
    skipping=$id
    is 'updated skipped updated' host_states
    has h1 new
    has h3 new

    # Its return changes nothing unasked.
    power_on h2
    exits 4 drift --json
    is "h2 $(shown .version)" printed '.behind[] | "\(.host) \(.version)"'
    has h2 old
    begin sync shop --on all
    ends 0 SUCCESSFUL
    is h2 updated_hosts
    all_have new
    exits 0 drift

    undo "$id"
    undo "$skipping"
}

# Starts an apply, and waits until a host stands at a point: hold HOST POINT FOLDER
hold() {
    run "$1" "touch /run/$2.armed"
    begin_apply "$3" "${pace[@]}" "${soak[@]}"
    eventually on "$1" "ls /run/$2.held"
}
release() { run "$1" "rm /run/$2.held"; }

check_away() {
    make_deadly h3
    hold h3 install-restart bad/shop
    power_off h1
    release h3 install-restart
    ends 1 ROLLING_BACK
    await 'owed restored restored' host_states
    has h2 old
    has h3 old
    power_on h1
    await ROLLED_BACK shown .state
}

check_power() {
    hold h2 install-check new/shop
    power_off h2
    power_on h2
    judge ROLLED_BACK
}

# ---- killed processes ----

# Waits for the end of the update, which must have a state. All hosts must be as it says, and then become old again.
judge() {
    local status=0
    wait "$updating" || status=$?
    cat update.out >>update.log
    id=$(hearsay update ls --limit 0 --json | jq --slurp 'map(.id) | max')
    eventually has_ended
    [[ $(shown .state) =~ ^($1)$ ]] || fail "expected $1: $(hearsay update show "$id"; cat update.log)"

    if [ "$(shown .state)" = SUCCESSFUL ]; then
        is 0 echo "$status"
        all_have new
        undo "$id"
    else
        is 1 echo "$status"
    fi
    after_check
}
has_ended() { shown .state | grep -vxE 'RUNNING|ROLLING_BACK'; }

# Holds h2 at a point. It only restores if h3 fails after it.
hold_h2() {
    echo "    at $1"
    make_deadly h3
    if [[ $1 == restore-* ]]; then hold h2 "$1" bad/shop; else hold h2 "$1" new/shop; fi
}

check_server() {
    local point
    for point in "${points[@]}"; do
        hold_h2 "$point"
        kill -9 "$server_process"
        wait "$server_process" 2>/dev/null || true

        # The step ends while nobody listens, and the crash must not change the outcome.
        release h2 "$point"
        await '' on h2 current-step
        spawn_server "$gateway"
        all_connected
        if [[ $point == restore-* ]]; then judge ROLLED_BACK; else judge SUCCESSFUL; fi
    done
}

check_agent() {
    local point step
    for point in "${points[@]}"; do
        hold_h2 "$point"
        step=$(on h2 current-step | cut -d ' ' -f 1)
        # The unit has the agent, its steps and all that they have started. systemd starts a new agent.
        run h2 'systemctl kill --signal KILL hearsay-host'
        within 5 on h2 "! kill -0 $step"
        release h2 "$point"
        judge 'FAILED|ROLLED_BACK|SUCCESSFUL'
    done
}

set_up
checks \
    broken 'a file that fails its check, on the canary or on the last host, is taken back everywhere' \
    deadly 'so is a file that passes its check and kills memcached, which then runs again' \
    unhealthy 'so is a file with which nginx runs but answers with errors' \
    grouped 'so is a file that kills a part of a unit; a rollback starts the parts of a stopped unit' \
    absent 'an absent host stops the apply; if it is skipped, it is behind until a sync' \
    away 'a host that is off during the rollback restores on its return' \
    power 'a host that loses power between its files and their check returns to the old state, as do the others' \
    server 'kill -9 of the server at each point does not change the outcome' \
    agent 'after kill -9 of an agent and its steps at each point, all hosts are as the update says'

#!/usr/bin/env bash
# What the control plane does, on a demo and on three hosts with systemd.
# Usage: acceptance.sh PROGRAM [ROW...]. `demo` stands for the rows that use a server and six hosts as processes,
# `hosts` for those that use the package on three containers. The latter need root and Docker.
# programs: hearsay
# needs: apt:curl deb:promtool=prometheus pip:openapi-spec-validator
# minutes: 6
program=$(realpath "$1")
wanted=("${@:2}")
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"
# shellcheck source=checks/lib/demo.sh
. "$repository/checks/lib/demo.sh"
# shellcheck source=checks/lib/hosts.sh
. "$repository/checks/lib/hosts.sh"
use_program "$program"
cd "$work"
ln -s "$repository/packaging" .
shown=(demo hosts)

# ---- how rows are written ----

# Prints a command, then runs it. Its output may go elsewhere.
run() {
    printf '$ %s\n' "$*" >&2
    "$@"
}

# Runs a command until its output has a text, for at most 15 s.
prints() {
    printf '$ %s\n' "${*:2}"
    within 15 has_text "$@"
}

# Runs a command that must fail, and whose output must have a text.
refused() {
    local text=$1 out
    shift
    printf '$ %s\n' "$*"
    if out=$("$@" 2>&1); then fail "it did not fail: $out"; fi
    printf '%s\n' "$out"
    [[ $out == *"$text"* ]] || fail "expected \"$text\""
}

# Shows a row, if it is wanted: show demo|hosts NAME TEXT. The function row_NAME does it.
show() {
    local status
    shown+=("$2")
    [[ ${#wanted[@]} = 0 || " ${wanted[*]} " == *" $1 "* || " ${wanted[*]} " == *" $2 "* ]] || return 0
    "start_$1"
    printf '\n=== %s: %s\n' "$2" "$3"
    # After || a function would go on when one of its commands fails.
    set +e
    (set -e; "row_$2")
    status=$?
    set -e
    [ $status = 0 ] || fail "$2: $3"
}

# ---- one machine ----

start_demo() {
    [ ! -e demo ] || return 0
    run hearsay demo up 6
}

row_primes() {
    run hearsay job submit "$repository/examples/jobs/primes.toml" | tee out
    [ "$(awk '/^h[0-9]/ { sum += $2 } END { print sum }' out)" = 664579 ] || fail 'there are 664579 primes below 10 million'
}

row_death() {
    run kill -9 "$(demo_pid h4)"
    local begin=$SECONDS
    prints dead hearsay host ls
    echo "after $((SECONDS - begin)) s"
    ((SECONDS - begin <= 12)) || fail 'it took longer than 12 s'
    run hearsay demo up 6
}

row_server() {
    hearsay exec --on h1,h2 -- sh -c 'echo begin; sleep 3; echo end' >out &
    sleep 1
    run kill -9 "$(demo_pid server)"
    sleep 1
    run hearsay demo up 6
    wait $!
    run cat out
    [ "$(grep -c ' end' out)" = 2 ]
}

row_history() {
    run hearsay exec --on h1 -- true
    run hearsay history --host h1 | tee out
    grep -q 'admin  job [0-9]*  true  SUCCESSFUL' out
}

row_queue() {
    hearsay exec --exclusive --on h1,h2 -- sleep 3 &
    sleep 1
    hearsay exec --exclusive --on h2,h3 -- true &
    sleep 1
    run hearsay job ls --state PENDING | tee out
    local job
    job=$(awk '$1 ~ /^[0-9]/ { print $1 }' out)
    run hearsay job show "$job" | tee out
    grep -q 'waits for job' out
    wait
}

row_log() {
    hearsay exec --on h1 -- sh -c 'for i in 1 2 3 4 5; do echo "line $i"; sleep 0.5; done' >/dev/null &
    sleep 1.2
    run grep -H . demo/h1/orders/*/log.0 | tee out
    grep -q 'line 1' out
    if grep -q 'line 5' out; then fail 'the log was not written while the command ran'; fi
    wait $!
}

# Prints what the API answers: api PATH [FLAG...]
api() {
    local path=$1
    shift
    curl -s "http://$(login server)$path" -H "Authorization: Bearer $(login token)" "$@"
}
# Prints a value from the file of the login.
login() { sed -n "s/^$1 = \"\(.*\)\"/\1/p" "$HEARSAY_LOGIN"; }

row_api() {
    run api /api/jobs -d '{"stage":[{"on":"h1","exec":{"command":["uname","-r"]}}]}' >out
    cut -c1-150 out
    prints "$(uname -r)" api "/api/jobs/$(sed 's/{"id":\([0-9]*\).*/\1/' out)/log"
    run api /api/openapi.json >openapi.json
    run openapi-spec-validator --schema 3.0 openapi.json
}

row_metrics() {
    run api /metrics >metrics
    grep -v '^#' metrics
    run promtool check metrics <metrics
}

row_roles() {
    echo 'correct horse' | run hearsay account add vera --role viewer
    echo 'correct horse' | HEARSAY_LOGIN=$work/vera.toml run hearsay login --name vera "http://$(login server)"
    HEARSAY_LOGIN=$work/vera.toml run hearsay host ls
    HEARSAY_LOGIN=$work/vera.toml refused 'operator' hearsay exec --on h1 -- reboot
}

row_statistics() {
    hearsay exec --on h1 -- false || true
    run hearsay stats --by host --since 7d | tee out
    grep -q '^h1  *[1-9]' out
}

row_page() {
    command -v chromium >/dev/null || { echo 'not done: there is no chromium'; return; }
    run chromium --headless --no-sandbox --disable-gpu --user-data-dir="$work/chromium" --virtual-time-budget=5000 --dump-dom "http://$(login server)/" \
        2>/dev/null >page
    sed 's/<[^>]*>/ /g' page | grep -i 'password'
}

row_one_server() { refused "another server uses demo/server, with process number" hearsay server --data demo/server --http 127.0.0.1:0 --listen 127.0.0.1:0; }

# ---- three machines ----

guide() { run_section "$repository/docs/control/deploy.md" "$1"; }
backup_guide() { run_section "$repository/docs/control/backups.md" "$1"; }

# Runs the commands under a heading as they stand: run_section PAGE TITLE. Those without ssh are for h1.
run_section() {
    section "$1" "$2"
    cat section.sh
    printf -- '---\n'
    if grep -q 'ssh root@' section.sh; then . ./section.sh; else on h1 "$(<section.sh)"; fi
}
on() { docker exec "$name-$1" bash -eo pipefail -c "$2"; }

start_hosts() {
    [ ! -e "$work/section.sh" ] || return 0
    provide docker
    make_hosts nginx,procps h1 h2 h3
    guide Install
    guide 'Start the server'
    guide 'Add the hosts'
}

connected() { ssh h1 hearsay host ls | grep -c ' connected '; }

row_guide() {
    guide 'Run commands'
    run on h1 "hearsay exec --on 'all,!h3' --group --shell 'df -h / | tail -n 1'"
    run ssh h1 hearsay host label h2,h3 role=front
    run ssh h1 hearsay exec --on role=front --parallel 1 --timeout 5m -- systemctl restart nginx
    docker rm -f "$name-h3" >/dev/null
    add_host h3
    wait_for_host h3
    scp hearsay_*.deb h3:/tmp/hearsay.deb
    ssh h3 apt-get install -y /tmp/hearsay.deb
    guide 'Replace a host'
    prints 'role=front' ssh h1 hearsay host ls --on h3
    run ssh h1 hearsay exec --on h3 -- hostname
    guide 'Remove a host'
    prints 'h3 was removed' ssh h3 journalctl --no-pager -n 3 -u hearsay-host
    guide 'Replace a host'
    backup_guide 'Back up'
    run ssh h1 hearsay exec --on all -- touch /tmp/after-backup
    backup_guide Restore
    prints 3 connected
    run ssh h1 hearsay exec --on all -- test -e /tmp/after-backup
}

row_clusters() {
    run ssh h1 hearsay host rm h3
    ssh h1 hearsay host add h3 --cluster db | ssh h3 sh
    ssh h1 hearsay exec --exclusive --on h1 -- sleep 5 &
    ssh h1 hearsay exec --exclusive --on h3 -- sleep 5 &
    sleep 2
    run ssh h1 hearsay host ls
    run ssh h1 hearsay job ls --state RUNNING | tee out
    [ "$(grep -c 'RUNNING .*sleep 5' out)" = 2 ]
    wait
}

row_full_disk() {
    ssh h2 'systemctl stop hearsay-host && cp -a /var/lib/hearsay /tmp/data && mount -t tmpfs -o size=1m tmpfs /var/lib/hearsay'
    ssh h2 'cp -a /tmp/data/. /var/lib/hearsay && systemctl start hearsay-host'
    ssh h2 'cat /dev/zero >/var/lib/hearsay/filler' || true
    refused 'No space left' ssh h1 hearsay exec --on h2 -- true
    run ssh h2 rm /var/lib/hearsay/filler
    run ssh h1 hearsay exec --on h2 -- true
}

row_restart() {
    ssh h1 hearsay exec --on h1 -- sleep 5 &
    sleep 1
    run ssh h1 systemctl restart hearsay-host
    wait $!
}

row_upgrade() {
    ssh h1 hearsay exec --on all -- sleep 30 &
    sleep 1
    # A package with the same version would not be installed again.
    dpkg-deb --raw-extract hearsay_*.deb next
    sed -i 's/^Version: .*/&+next/' next/DEBIAN/control
    rm hearsay_*.deb
    dpkg-deb --build next . >/dev/null
    guide Upgrade
    wait $!
}

# Processes that try to get away from their command.
fugitives='setsid sleep 4711 & env -i sleep 4711 & su - nobody -s /bin/sh -c "sleep 4711" & (setsid sh -c "sleep 4711 & sleep 4711" &) & sleep 4711'
count() { ssh h2 'pgrep -xc sleep' || true; }

row_cancel() {
    echo "$fugitives" | ssh h1 'cat >/tmp/fugitives'
    ssh h1 'hearsay exec --on h2 -- sh -c "$(cat /tmp/fugitives)"' &
    prints 6 count
    run ssh h1 hearsay job cancel "$(ssh h1 hearsay job ls --state RUNNING | awk 'NR == 2 { print $1 }')"
    if wait $!; then fail 'a cancelled job succeeded'; fi
    [ "$(count)" = 0 ] || fail "there are processes left: $(ssh h2 ps ax)"
}

row_timeout() {
    echo "$fugitives" | ssh h1 'cat >/tmp/fugitives'
    refused 'took longer than 3 s' ssh h1 'hearsay exec --on h2 --timeout 3s -- sh -c "$(cat /tmp/fugitives)"'
    [ "$(count)" = 0 ] || fail "there are processes left: $(ssh h2 ps ax)"
}

row_one_agent() { refused 'another agent, pid' ssh h2 hearsay agent --data /var/lib/hearsay/agent; }

# ---- the rows ----

show demo primes 'six hosts count the primes of a sixth each'
show demo death 'a killed agent is known to be dead within 12 s'
show demo server 'commands and those who follow them outlive a crash of the server'
show demo history 'each command and its end is in the history'
show demo queue 'a job tells what it waits for'
show demo log 'the log grows on the host while the command runs'
show demo api 'a job by curl, and OpenAPI that a validator accepts'
show demo metrics 'metrics that promtool accepts'
show demo roles 'a viewer sees the hosts, and may not start a job'
show demo statistics 'tasks, failures and durations by host'
show demo page 'a page for people'
show demo one_server 'a second server names the first one and ends'
show hosts guide 'the commands of the guide, as they stand'
show hosts clusters 'jobs of two clusters run side by side'
show hosts restart 'a command outlives a restart of the agent'
show hosts upgrade 'commands outlive an upgrade of server and agents'
show hosts cancel 'after a cancel no process is left'
show hosts timeout 'after a timeout no process is left'
show hosts one_agent 'a second agent names the first one and ends'
show hosts full_disk 'a host whose disk is full refuses commands, and then goes on'

for row in "${wanted[@]}"; do
    [[ " ${shown[*]} " == *" $row "* ]] || fail "there is no row $row: ${shown[*]}"
done
printf '\nall rows passed\n'

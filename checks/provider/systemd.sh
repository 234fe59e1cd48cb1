#!/usr/bin/env bash
# The commands of docs/home/provider-unit.md on a container with systemd, and a module on another.
# programs: hearsay-home
# needs: docker apt:jq deb:initdb=postgresql
# minutes: 2
# shellcheck source=checks/lib/cluster.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/cluster.sh"
# shellcheck source=checks/lib/containers.sh
. "$repository/checks/lib/containers.sh"

unit=hearsay-provider
data=/var/lib/$unit
settings=/etc/hearsay/provider.env
wait_seconds=90

# Runs a section of the guide. Its output is in h1.out: follow TITLE [SCRIPT_OF_SED]
follow() {
    section "$repository/docs/home/provider-unit.md" "$1" >/dev/null
    run h1 "set -e; cd /root; $(sed "${2:-}" section.sh)"
}

# Sends a request to the provider: request PATH [CURL_ARGUMENTS]
request() {
    on h1 "curl -sS --cacert $data/certificate.pem --resolve hearsay:7490:127.0.0.1 'https://hearsay:7490$1' ${2:-}"
}
status() { request "$1" "-o /dev/null -w '%{http_code}'"; }
homes() {
    request /api/homes "-H \"authorization: Bearer \$(cat $data/operator-key)\"" | jq -c 'map([.name, .connected])'
}
readings() {
    request '/api/history?device=meter&point=sensor.power' "-H 'authorization: Bearer $owner'" |
        jq -c '[.readings[][1]]'
}
service() { on h1 "systemctl show -P $1 $unit"; }
secrets() { on h1 "cd $data && cat operator-key certificate.pem"; }
publish() { run h2 "mosquitto_pub -h 127.0.0.1 -u devices -P \"\$(cat /module/mqtt-password)\" -q 1 -r -t $1 -m '$2'"; }

# A further reading of the module reaches the provider, which also has all earlier ones.
count=0
serves() {
    publish meter $((++count))
    await "[$(seq -s , "$count")]" readings
    await '[["cottage",true]]' homes
}

# Restarts the provider with the guide's settings and these lines.
configure() { run h1 "sed -i 1q $settings && printf '%s\n' $* >>$settings && systemctl restart $unit"; }

check_unit() {
    local process
    process=/proc/$(service MainPID)
    is '' on h1 "systemd-analyze verify /etc/systemd/system/$unit.service"
    run h1 "systemd-analyze security --threshold 20 $unit"
    is 3 on h1 "grep -cP '^(Uid:\t[1-9]|Seccomp:\t2|CapBnd:\t0+$)' $process/status"
    run h1 "grep -qE ' / ro[, ]' $process/mountinfo"
    is '' on h1 "find $data/ $settings -perm /077 ! -name certificate.pem"
}

check_restarts() {
    run h1 "systemctl kill --signal KILL $unit"
    await 1 service NRestarts
    serves
    docker restart "$name-h1" >/dev/null
    serves
    run h1 "systemctl stop $unit"
    is success service Result
    run h1 "systemctl start $unit"
}

check_settings() {
    configure HEARSAY_HOME_METRICS=127.0.0.1:7493 HEARSAY_HOME_DRAIN_DELAY=10s
    serves
    run h1 'curl -fsS http://127.0.0.1:7493/metrics'
    is 404 status /metrics
    run h1 "systemctl stop --no-block $unit"
    await 503 status /ready
    is "[$(seq -s , "$count")]" readings
    await inactive service ActiveState
    is success service Result

    run h1 "echo HEARSAY_HOME_KEEP=soon >>$settings && { systemctl start $unit || true; }"
    await failed service ActiveState
    await_text soon on h1 "journalctl -u $unit"
    run h1 "mv $settings /root && ! systemctl start $unit && mv /root/provider.env $settings"
    configure
}

check_backup() {
    local before
    before=$(secrets)
    follow 'Back up'
    is 600 on h1 'stat -c %a /root/provider.backup'
    serves
    follow Restore
    serves
    is "$before" secrets
    # As on a new machine. The module is stopped, so the readings can only be those of the backup.
    run h1 "systemctl stop $unit && rm /root/provider.backup"
    follow 'Back up'
    run h1 "rm -r $data /var/lib/private"
    run h2 'systemctl kill --signal STOP module'
    follow Restore 2d
    await "[$(seq -s , "$count")]" readings
    run h2 'systemctl kill --signal CONT module'
    is "$before" secrets
    is '' on h1 "find $data/ ! -uid \$(stat -c %u $data/)"
}

as_nobody() { setpriv --reuid nobody --regid nogroup --clear-groups "$@"; }

check_postgres() {
    local address password=secret-$SRANDOM
    address=$(docker network inspect --format '{{(index .IPAM.Config 0).Gateway}}' "$name")
    chmod o+x .
    install -d -o nobody database
    install -o nobody /dev/stdin password <<<"$password"
    quietly as_nobody initdb --no-sync -A scram-sha-256 -U home --pwfile password -E UTF8 --locale C.UTF-8 database
    echo 'host all home samenet scram-sha-256' >>database/pg_hba.conf

    run h1 "systemctl stop $unit && mkdir /root/sqlite && mv $data/* /root/sqlite"
    configure "HEARSAY_HOME_DATABASE=postgres://home:$password@$address:$port/postgres?sslmode=prefer"
    await_text '(PostgreSQL) is not available' on h1 "journalctl -u $unit"
    at_exit as_nobody pg_ctl stop --silent --mode immediate -D database
    quietly as_nobody pg_ctl start -D database -l database/log -o "-F -k '' -h $address -p $port"
    await '[]' homes
    follow 'Add a home'
    is cottage psql "postgres://home:$password@$address:$port/postgres" -Atc 'SELECT name FROM home_homes'
    run h1 "journalctl && systemctl show $unit && cat /proc/$(service MainPID)/cmdline"
    ! grep -a "$password" h1.out || fail 'the password is visible'
    run h1 "systemctl stop $unit && rm $data/* && mv /root/sqlite/* $data"
    configure
}

after_check() { serves; }

make_image curl,mosquitto-clients
docker network create --internal "$name" >/dev/null
install -D --strip "$original" checkout/target/release/hearsay-home
install -D -m 644 -t checkout/home/deploy "$repository/home/deploy/$unit.service"
for host in h1 h2; do
    add_host "$host"
    await booted on "$host" 'systemctl is-system-running --wait 2>&1 | grep -qE "running|degraded" && echo booted'
    docker cp checkout/. "$name-$host:/root"
done
save_journal() { on h1 "journalctl -u $unit" >journal.log; }
at_exit save_journal
follow Install
follow Start
await '[]' homes
follow 'Add a home'
grep -q '^cottage ' h1.out || fail 'the list lacks the home'
token=$(grep -xE '\S{40,}' h1.out)
run h2 "getent hosts h1 | sed 's/ .*/ homes.example.com/' >>/etc/hosts"
run h2 "systemd-run --unit module /root/target/release/hearsay-home module --data /module --provider '$token'"
await '[["cottage",true]]' homes
owner=$(on h2 'cat /module/owner-key')
publish homeassistant/sensor/meter/power/config '{"state_topic": "meter", "unit_of_measurement": "W"}'
serves
checks unit 'it is valid, and the provider runs confined' \
    restarts 'the provider serves its module again after a crash, a reboot and a stop' \
    settings 'the environment file sets flags, a stop drains, and a wrong or missing file fails the unit' \
    backup "root's backup and restore keep history, tokens and secrets" \
    postgres 'the provider awaits its database, whose password is not in the journal or the process list'

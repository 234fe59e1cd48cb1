#!/usr/bin/env bash
# home/deploy/hearsay-home.service on a container with systemd.
# programs: hearsay-home
# needs: docker apt:jq
# minutes: 2
# shellcheck source=checks/lib/cluster.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/cluster.sh"
# shellcheck source=checks/lib/containers.sh
. "$repository/checks/lib/containers.sh"

data=/var/lib/hearsay-home
http_port=7490

# Sends a request as the owner, and prints a part of the response: api FILTER PATH [CURL_ARGUMENTS]
api() {
    on h1 "curl -fsS --cacert $data/certificate.pem --resolve hearsay:$http_port:127.0.0.1 \
        -H \"authorization: Bearer \$(cat $data/owner-key)\" https://hearsay:$http_port/api/$2 ${3:-}" | jq -c "$1"
}
serves() { await true api .writable session; }
service() { on h1 "systemctl show -P $1 hearsay-home"; }
secrets() { on h1 "cd $data && cat owner-key mqtt-password certificate.pem"; }

publish() { run h1 "mosquitto_pub -h 127.0.0.1 -u devices -P \"\$(cat $data/mqtt-password)\" -q 1 -r -t $1 -m '$2'"; }
readings() { api '[.readings[][1]]' "history?device=$1\&point=sensor.power"; }

# Describes a meter, which reports 1 and 2: add_meter DEVICE
add_meter() {
    publish "homeassistant/sensor/$1/power/config" "{\"state_topic\": \"$1\", \"unit_of_measurement\": \"W\"}"
    publish "$1" 1
    publish "$1" 2
    await '[1,2]' readings "$1"
}

check_unit() {
    is '' on h1 'systemd-analyze verify /etc/systemd/system/hearsay-home.service'
    run h1 'systemd-analyze security --threshold 20 hearsay-home'
    local status
    status=$(on h1 "cat /proc/$(service MainPID)/status")
    grep -qP '^Uid:\t[1-9]' <<<"$status" || fail 'the module runs as root'
    grep -qP '^Seccomp:\t2' <<<"$status" || fail 'the module has no filter of system calls'
    run h1 "grep -qE ' / ro[, ]' /proc/$(service MainPID)/mountinfo"
    is '' on h1 "find $data/ -perm /077 ! -name certificate.pem"
}

check_restarts() {
    add_meter restarts
    run h1 'systemctl kill --signal KILL hearsay-home'
    await 1 service NRestarts
    await '[1,2]' readings restarts
    docker restart "$name-h1" >/dev/null
    await '[1,2]' readings restarts
    run h1 'systemctl stop hearsay-home'
    is success service Result
    run h1 'systemctl start hearsay-home'
    serves
}

check_settings() {
    run h1 'mkdir -p /etc/hearsay && echo HEARSAY_HOME_HTTP=0.0.0.0:8443 >/etc/hearsay/home.env'
    run h1 'systemctl restart hearsay-home'
    http_port=8443 serves
    run h1 'rm /etc/hearsay/home.env && systemctl restart hearsay-home'
    serves
}

# Prints the files of the module that do not belong to the owner of its folder.
foreign_files() { on h1 "find $data/ ! -uid \$(stat -c %u $data/)"; }

restored() {
    run h1 "hearsay-home restore /root/home.backup --data $data && systemctl start hearsay-home"
    await '[1,2]' readings backup
    is "$1" secrets
    is '' foreign_files
    publish backup 4
    await '[1,2,4]' readings backup
}

check_backup() {
    local before
    add_meter backup
    before=$(secrets)
    run h1 "hearsay-home backup /root/home.backup --data $data"
    is 600 on h1 'stat -c %a /root/home.backup'
    publish backup 3
    await '[1,2,3]' readings backup

    # A backup by root must leave nothing that a stopped module cannot open later.
    run h1 "systemctl stop hearsay-home && hearsay-home backup /root/stopped.backup --data $data"
    run h1 'systemctl start hearsay-home'
    serves
    is '' foreign_files

    run h1 "systemctl stop hearsay-home && mkdir /root/replaced && mv $data/* /root/replaced"
    restored "$before"
    # As on a new machine.
    run h1 "systemctl stop hearsay-home && rm -r $data /var/lib/private"
    restored "$before"
}

make_image curl,mosquitto-clients
docker network create --internal "$name" >/dev/null
add_host h1
await booted on h1 'systemctl is-system-running --wait 2>&1 | grep -qE "running|degraded" && echo booted'
docker cp "$original" "$name-h1:/usr/local/bin/hearsay-home"
docker cp "$repository/home/deploy/hearsay-home.service" "$name-h1:/etc/systemd/system"
run h1 'systemctl enable --now hearsay-home'
docker exec "$name-h1" journalctl --follow --unit hearsay-home >journal.log &
serves
checks unit 'it is valid, and the module runs confined' \
    restarts 'the module returns with its history after a crash and a reboot' \
    settings 'the environment file sets flags' \
    backup "root's backup and restore keep history and secrets, and the files belong to the service"

#!/usr/bin/env bash
# Times `hearsay plan` and `hearsay apply` beside a playbook of the same meaning, on containers with systemd.
# Of each ten things, eight are files from a template, one is an installed package and one is a running unit.
# Both tools have their own files and units on the same hosts, and take turns. Hearsay has its default flags. Ansible
# has open SSH connections, pipelining, a fork for each host, no facts, and one task for all packages.
# The variables HOSTS (20), THINGS (50) and RUNS (3) set the size. Hearsay alone also gets ten times the things.
# programs: hearsay
# needs: docker apt:jq apt:strip=binutils apt:busybox=busybox-static apt:ssh=openssh-client pip:ansible-core
# minutes: 45
# shellcheck source=checks/configuration/hosts.sh
. "$(dirname "${BASH_SOURCE[0]}")/../../checks/configuration/hosts.sh"

things=${THINGS:-50}
runs=${RUNS:-3}
[[ ${HOSTS:-20} =~ ^[1-9][0-9]*$ && $runs =~ ^[1-9][0-9]*$ && $things =~ ^([1-9]|10)0$ ]] ||
    fail 'HOSTS and RUNS must be numbers above 0, and THINGS one of 10, 20 and so on up to 100'
mapfile -t hosts < <(seq --format h%g "${HOSTS:-20}")

# ---- the things ----

# Each reload of the unit OWNER@N adds a line to /run/OWNER-N.reloads.
write_unit() {
    mkdir -p files/etc/systemd/system
    printf '%s\n' '[Service]' 'ExecStart=/bin/sleep infinity' 'ExecReload=/bin/sh -c "echo >>/run/%p-%i.reloads"' \
        '[Install]' WantedBy=multi-user.target >"files/etc/systemd/system/$1@.service"
}

# Writes a template with 20 lines for each file: write_templates FOLDER THINGS
write_templates() {
    local number
    mkdir -p "$1"
    for number in $(seq $(($2 * 8 / 10))); do
        printf '%s\n' "# File $number of {{ inventory_hostname }}" '{% for worker in range(19) %}' \
            "worker {{ worker }} = {{ domain }}:{{ 8000 + worker }}" '{% endfor %}' >"$1/$number.j2"
    done
}

packages() { on h1 "dpkg-query --show --showformat '\${Package}\n'" | sed -n "1,$(($1 / 10))p"; }

# write_folder NAME THINGS
write_folder() {
    write_templates "$@"
    {
        printf '%s\n' 'on = "all"' 'vars.domain = "shop.example.org"'
        packages "$2" | sed 's/.*/package."&" = {}/'
        seq $(($2 * 8 / 10)) | sed "s|.*|file.\"/etc/$1/&.conf\" = { template = \"&.j2\", reload = \"$1@1\" }|"
        seq $(($2 / 10)) | sed "s/.*/unit.\"$1@&\" = { running = true, enabled = true }/"
    } >"$1/all.toml"
}

playbook=(--inventory inventory --extra-vars @settings.json "$repository/benches/control/configuration.yml")

# ---- measuring ----

# Appends the seconds of a command to the file NAME.times: measure NAME COMMAND...
measure() {
    local begin=$EPOCHREALTIME
    "${@:2}"
    awk -v begin="$begin" -v end="$EPOCHREALTIME" 'BEGIN { printf "%.3f\n", end - begin }' >>"$1.times"
}

# Every host has the change of a turn, and has reloaded once for it: has_changed OWNER TURN
has_changed() { everywhere "turn $2, 1" on "echo \$(tail -n 1 /etc/$1/1.conf), \$(wc -l </run/$1-1.reloads)"; }

change() {
    echo "turn $2" >>"$1/1.j2"
    each run "rm -f /run/$1-1.reloads"
}

# time_hearsay FOLDER TURN
time_hearsay() {
    measure "$1-plan" exits 0 plan "$1"
    change "$@"
    measure "$1-change" exits 0 apply "$1"
    has_changed "$@"
}

time_ansible() {
    measure ansible-plan play "${playbook[@]}" --check
    is '' changed_by_ansible
    change ansible "$1"
    measure ansible-change play "${playbook[@]}"
    has_changed ansible "$1"
}

median() {
    sort -n "$1.times" | awk '{ all[NR] = $1 } END { print (all[int((NR + 1) / 2)] + all[int(NR / 2) + 1]) / 2 }'
}

summary() {
    local times
    mapfile -t times < <(sort -n "$1.times")
    printf '%.2f (%.2f to %.2f)' "$(median "$1")" "${times[0]}" "${times[-1]}"
}

ratio() { awk -v slow="$(median "$1")" -v fast="$(median "$2")" 'BEGIN { printf "%.1f", slow / fast }'; }

# row TITLE NAME
row() { echo "| $1 | $(summary "$2-plan") | $(summary "$2-change") |"; }

for owner in small large ansible; do write_unit "$owner"; done
start_stock
connect_ansible "$name"
printf '%s\n' "${hosts[@]}" '[all:vars]' domain=shop.example.org >inventory

write_folder small "$things"
write_templates ansible "$things"
packages "$things" | jq --raw-input --null-input --arg folder "$work/ansible" --argjson things "$things" \
    '{$folder, packages: [inputs], files: ($things * 8 / 10), units: ($things / 10)}' >settings.json

# The first runs create the things and open the connections. They do not count.
exits 0 apply small --parallel 0
each run 'mkdir /etc/ansible'
play "${playbook[@]}"
each run 'diff -r /etc/small /etc/ansible'
for turn in $(seq "$runs"); do
    time_hearsay small "$turn"
    time_ansible "$turn"
done

# This comes last, since the hosts go on watching these things.
write_folder large $((things * 10))
exits 0 apply large --parallel 0
for turn in $(seq "$runs"); do time_hearsay large "$turn"; done

echo "| ${#hosts[@]} hosts, median of $runs (range), s | plan without differences | one file and a reload |"
echo '|---|---:|---:|'
row "Hearsay, $things things" small
row "Ansible $(ansible --version 2>/dev/null </dev/null | sed -n '1s/.*core \(.*\)]/\1/p'), $things things" ansible
row "Hearsay, $((things * 10)) things" large
echo "| Ansible / Hearsay | $(ratio {ansible,small}-plan) (goal: at least 50) |" \
    "$(ratio {ansible,small}-change) (goal: at least 10) |"
echo "| ten times the things | $(ratio {large,small}-plan) (goal: at most 10) |" \
    "$(ratio {large,small}-change) (goal: at most 10) |"

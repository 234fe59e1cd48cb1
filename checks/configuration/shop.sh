# shellcheck shell=bash
# The shop of examples/configuration on hosts with systemd, and what can be seen of it there.
# shellcheck source=checks/configuration/hosts.sh
. "$(dirname "${BASH_SOURCE[0]}")/hosts.sh"

# shellcheck disable=SC2034 # The checks use it.
example=$repository/examples/configuration
# The default of five seconds would take most of the checks' time.
soak=(--soak 1s)

# Starts the hosts. They have the commands of on-host/, and can install shop-tools in the versions 1.0 and 2.0.
start_shop() {
    mkdir -p files/usr/local
    cp -r "$repository/checks/configuration/on-host" files/usr/local/bin
    start_stock

    pack_tools 1.0
    pack_tools 2.0
    (cd public && apt-ftparchive packages . >Packages && apt-ftparchive release . >../Release && mv ../Release .)
    echo "deb [trusted=yes] $url ./" >>files/etc/apt/sources.list
    each equip
}

pack_tools() {
    mkdir -p tree/DEBIAN
    printf '%s\n' 'Package: shop-tools' "Version: $1" 'Architecture: all' 'Maintainer: Hearsay <root@localhost>' \
        'Description: package for a test' >tree/DEBIAN/control
    printf '#!/bin/sh\n/usr/local/bin/gate package\n' | tee tree/DEBIAN/postinst >tree/DEBIAN/prerm
    chmod 755 tree/DEBIAN tree/DEBIAN/{postinst,prerm}
    quietly dpkg-deb --root-owner-group -Zgzip --build tree public
}

# Gives a container the sources of packages, and the commands of on-host/.
equip() {
    docker cp files/etc "$name-$1:/"
    docker cp files/usr/local "$name-$1:/usr"
    run "$1" 'chmod -R +x /usr/local/bin && apt-get update --error-on=any'
}

# Replaces a text in a file, which must have it: replace FILE OLD NEW
replace() {
    local text
    text=$(<"$1")
    [[ $text == *"$2"* ]] || fail "$1 lacks '$2'"
    printf '%s\n' "${text/"$2"/"$3"}" >"$1"
}

# The apply succeeds, and changes exactly these hosts: applies 'HOST...' FOLDER ARGUMENT...
applies() {
    begin_apply "${@:2}" "${soak[@]}"
    ends 0 SUCCESSFUL
    is "$1" updated_hosts
}

# Rolls an update back on request: undo ID
undo() {
    begin rollback "$1"
    ends 0 ROLLED_BACK
}

# Notes the state of all hosts under a name.
note() { each note_host "$1"; }
note_host() { on "$1" shop-state >"$1.$2"; }

# All hosts come to the state that was noted under a name, and their packages are sound.
all_have() { each has "$1"; }
has() {
    within 20 is_noted "$@"
    is '' on "$1" 'dpkg --audit'
}
is_noted() { on "$1" shop-state | diff "$1.$2" -; }

# Waits until the state of a host has a line: shows HOST LINE
shows() { within 20 has_line "$@"; }
has_line() { on "$1" shop-state | tee /dev/fd/3 | grep -xF -- "$2" >/dev/null; } 3>&1

# Notes what systemd has done to the shop's units so far. `unit_jobs` prints what it has done since.
note_unit_jobs() { all_unit_jobs >unit-jobs; }
unit_jobs() { all_unit_jobs | diff unit-jobs - | sed -n 's/^> \(.*\) [0-9]*$/\1/p' | sort | paste -sd ,; }
all_unit_jobs() { for host in "${hosts[@]}"; do on "$host" unit-jobs | sed "s/^/$host /"; done; }

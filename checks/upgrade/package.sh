#!/usr/bin/env bash
# A server gets today's package, updates hosts of the previous release to it, and rolls that back.
# programs: hearsay releases
# needs: docker apt:jq
# minutes: 3
program=$(realpath "$1")
releases=$(realpath "$2")
# shellcheck source=checks/upgrade/releases.sh
. "$(dirname "${BASH_SOURCE[0]}")/releases.sh"
# shellcheck source=checks/lib/hosts.sh
. "$repository/checks/lib/hosts.sh"

hosts=(h1 h2)

# shellcheck disable=SC2029 # This ssh is a function of hosts.sh, and takes a script.
on() { ssh "$1" "$2" </dev/null; }
hearsay() { on server "timeout 300 hearsay $*"; }
install_package() { quietly on "$1" "DEBIAN_FRONTEND=noninteractive apt-get install -y /root/$2.deb"; }
version_of() { dpkg-deb --field "$1.deb" Version; }

# A machine has a package installed, and a unit runs its program: runs MACHINE UNIT PACKAGE
runs() {
    [ "$(on "$1" "dpkg-query --show hearsay" | cut -f2)" = "$(version_of "$3")" ] || fail "$1 lacks the package $3"
    on "$1" "cmp /usr/bin/hearsay /proc/\$(systemctl show --property MainPID --value hearsay-$2)/exe" ||
        fail "hearsay-$2 on $1 was not restarted"
    ! on "$1" 'systemctl --quiet is-enabled hearsay-agent' || fail "the plain agent of $1 was enabled again"
}

connected() { hearsay host ls --json | jq -rs 'map(select(.connected).name) | join(" ")'; }

# All hosts run a package, and take a job: hosts_run PACKAGE
hosts_run() {
    local host
    for host in "${hosts[@]}"; do runs "$host" host "$1"; done
    await "${hosts[*]}" connected
    hearsay exec --on all -- hearsay --version
}

step 'Each package is made by its own scripts'
check_out "$previous" "$work/release"
"$work/release/packaging/deb.sh" --program "$releases/$previous/hearsay" "$work/previous.deb"
packaging/deb.sh --program "$program" "$work/today.deb"
cd "$work"

step "A server and two hosts of $previous"
make_hosts '' server "${hosts[@]}"
for machine in server "${hosts[@]}"; do
    scp previous.deb "$machine:/root"
    install_package "$machine" previous
done
on server 'systemctl disable --now hearsay-agent && echo HEARSAY_ADVERTISE=server >/etc/hearsay/server.env &&
    systemctl enable --now hearsay-server'
hearsay login http://127.0.0.1:7480 '</var/lib/hearsay/server/first-password'
for host in "${hosts[@]}"; do on "$host" "$(hearsay host add "$host")"; done
hosts_run previous

step 'The server is upgraded'
scp today.deb server:/root
install_package server today
runs server server today
hosts_run previous

step 'It updates the hosts to its own version'
hearsay update "hearsay=$(version_of today)" --apt --file /root/today.deb --previous /root/previous.deb \
    --on all --soak 1s
hosts_run today

step 'It rolls that back'
hearsay update rollback "$(hearsay update ls --json | jq .id)"
hosts_run previous

#!/usr/bin/env bash
# Agents of the previous release without a key follow docs/upgrading.md, get a key, and none stays down.
# programs: hearsay releases
# needs: docker
# minutes: 3
program=$(realpath "$1")
releases=$(realpath "$2")
# shellcheck source=checks/upgrade/releases.sh
. "$(dirname "${BASH_SOURCE[0]}")/releases.sh"
# shellcheck source=checks/lib/hosts.sh
. "$repository/checks/lib/hosts.sh"

# h1 is the seed, and has no settings. The machine `alone` has none either, and belongs to no cluster.
fleet=(h1 h2 h3)

# shellcheck disable=SC2029 # This ssh is a function of hosts.sh, and takes a script.
on() { ssh "$1" "$2" </dev/null; }
hearsay() { "$program" "$@"; }
install_package() { on "$1" "apt-get install -y /root/$2.deb"; }
info() { on "$1" 'hearsay info' | sed -n "s/^$2 *//p"; }

# Runs the commands below a heading of a page of the manual: follow PAGE TITLE
follow() {
    section "$repository/docs/$1.md" "$2"
    # shellcheck source=/dev/null
    . ./section.sh
}

# Each agent of the fleet runs the program of a release, and sees all others alive: fleet_runs PROGRAM
fleet_runs() {
    local host
    for host in "${fleet[@]}"; do
        on "$host" 'hearsay members --wait 3' >/dev/null || fail "$host does not see the fleet"
        ssh "$host" 'cmp - /proc/$(systemctl show --property MainPID --value hearsay-agent)/exe' <"$1" ||
            fail "$host runs another program"
        ! on "$host" 'journalctl -u hearsay-agent' | grep -E 'member failed|Failed with result' ||
            fail "$host has failed, or has lost a member"
    done
}

check_out "$previous" "$work/release"
"$work/release/packaging/deb.sh" --program "$releases/$previous/hearsay" "$work/previous.deb"
packaging/deb.sh --program "$program" "$work/hearsay_today.deb"
cd "$work"

step "A fleet of $previous without a key"
make_hosts '' "${fleet[@]}" alone
for host in "${fleet[@]}" alone; do
    scp previous.deb "$host:/root"
    scp hearsay_today.deb "$host:/root/today.deb"
    quietly install_package "$host" previous
done
for host in h2 h3; do on "$host" "echo 'join = [\"h1\"]' >>/etc/hearsay/agent.toml && hearsay reload"; done
fleet_runs "$releases/$previous/hearsay"

step 'Without the upgrade step, the package refuses, and the old agents go on'
for host in h1 h2; do
    ! install_package "$host" today >refusal 2>&1 || fail "$host was upgraded"
    grep -F 'echo HEARSAY_OPEN=true >>/etc/hearsay/agent.env' refusal || fail "another refusal: $(cat refusal)"
done
fleet_runs "$releases/$previous/hearsay"

step 'An agent without settings and members moves to loopback'
quietly install_package alone today
await 127.0.0.1:7399 info alone address

follow upgrading 'Clusters without a key'
step "An agent of $previous still starts with the variable"
on h3 'systemctl stop hearsay-agent &&
    printf "[Service]\nEnvironmentFile=/etc/hearsay/agent.env\n" |
        install -D /dev/stdin /run/systemd/system/hearsay-agent.service.d/open.conf &&
    systemctl daemon-reload && systemctl start hearsay-agent &&
    rm -r /run/systemd/system/hearsay-agent.service.d'
fleet_runs "$releases/$previous/hearsay"

follow library/agents Upgrade
fleet_runs "$program"

follow upgrading 'Give a running cluster a key'
fleet_runs "$program"
for host in "${fleet[@]}"; do
    [ -n "$(info "$host" key_ids)" ] || fail "$host has no key"
    on "$host" '! grep -rs -e ^plain -e ^HEARSAY_OPEN /etc/hearsay' || fail "$host is still open"
done

step 'A machine without the key is refused'
on alone 'echo HEARSAY_OPEN=true >/etc/hearsay/agent.env && systemctl restart hearsay-agent'
await_text 'has other keys' on alone 'hearsay join h1'

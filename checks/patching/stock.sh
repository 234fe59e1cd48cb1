# shellcheck shell=bash
# Hosts with systemd that install Debian's own packages, through a mirror on this machine.
# shellcheck source=checks/lib/cluster.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/cluster.sh"
# shellcheck source=checks/lib/containers.sh
. "$repository/checks/lib/containers.sh"

# shellcheck source=/dev/null
suite=$(. /etc/os-release && echo "$VERSION_CODENAME")
apt_get='DEBIAN_FRONTEND=noninteractive apt-get -y'
apt_get+=' -o Dpkg::Options::=--force-confdef -o Dpkg::Options::=--force-confold'

# Starts the hosts with only the main suite. A script may set $host_packages.
start_stock() {
    start "${host_packages:-procps}"
    mkdir -p "$cache/mirror" files/etc/{apt/apt.conf.d,dpkg/dpkg.cfg.d}
    python3 -B "$repository/checks/lib/mirror.py" "$gateway" "$((port + 3))" "$cache/mirror" 2>mirror.log &
    mirror=http://$gateway:$((port + 3))
    eventually is_listening "$gateway" "$((port + 3))"
    echo "deb $mirror/debian $suite main" >files/etc/apt/sources.list
    echo 'Acquire::Languages "none"; Acquire::Check-Valid-Until "false";' >files/etc/apt/apt.conf.d/mirror
    echo force-unsafe-io >files/etc/dpkg/dpkg.cfg.d/quick
    # A daily timer that fires during the check, as logrotate's does at midnight, would change the hosts' services.
    mkdir -p files/etc/systemd/system/timer.d
    printf '[Unit]\nConditionPathExists=/nonexistent\n' >files/etc/systemd/system/timer.d/never.conf
    cat >files/usr/local/bin/state <<'END'
#!/bin/sh
# Prints the packages with their marks, the configuration that differs from theirs, and the services that run.
dpkg-query --show --showformat '${db:Status-Abbrev} ${binary:Package} ${Version}\n' | grep -v '^\(rc\|un\)'
apt-mark showauto | sed 's/^/automatic /'
dpkg-query --show --showformat '${db:Status-Abbrev}\n${Conffiles}\n' |
    awk '/^[a-z]/ { is_installed = /^.i/ } /^ \// && is_installed { print $2 "  " $1 }' |
    md5sum --check --quiet 2>/dev/null | cut -d : -f 1 | xargs -r md5sum 2>/dev/null
systemctl list-units --type service --state running,failed --plain --no-legend | awk '{ print $1, $4 }'
END
    each enrol
    # Without IPv6, Exim tries to listen on ::1 for some minutes, and then exits.
    each run 'echo exim4-config exim4/dc_local_interfaces string 127.0.0.1 | debconf-set-selections'
    each run 'apt-get update --error-on=any'
    all_connected
}

add_security() {
    run "$1" "echo 'deb $mirror/debian-security $suite-security main' >/etc/apt/sources.list.d/security.list"
    run "$1" 'apt-get update --error-on=any'
}

# Prints the version that apt would install, or that of the main suite: newest HOST PACKAGE; oldest HOST PACKAGE
newest() { on "$1" "apt-cache policy $2" | awk '/Candidate:/ { print $2 }'; }
oldest() { on "$1" "apt-cache madison $2" | awk -v suite=" $suite/" 'index($0, suite) { print $3 }'; }
version() { on "$1" "dpkg-query --show --showformat '\${Version}' $2"; }

# A host comes to the state in a file, and its packages are sound: has_state HOST FILE
has_state() {
    within 20 is_state "$@"
    is '' on "$1" 'apt-get check && dpkg --audit'
}
is_state() { on "$1" state | diff "$2" -; }

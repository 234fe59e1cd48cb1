#!/usr/bin/env bash
# packaging/setup.sh: `server` and `host` in containers with systemd, and `compose`.
# Usage: setup.sh PROGRAM [systemd|compose]
# programs: hearsay
# needs: docker
# reads: package:hearsay-cli
# minutes: 5
# shellcheck disable=SC2029 # The commands for hosts are put together here.
[[ -x ${1:-} && ${2:-} =~ ^(systemd|compose|)$ ]] || { echo "usage: $0 PROGRAM [systemd|compose]" >&2; exit 2; }
program=$(realpath "$1")
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"
# shellcheck source=checks/lib/hosts.sh
. "$repository/checks/lib/hosts.sh"
packaging=$repository/packaging
cd "$work"
project=$name-compose
clean() {
    local each
    for each in "$name-compose" "$name-compose-2"; do
        [ ! -e composed ] || "$packaging/setup.sh" compose --project "$each" --remove || true
    done
}
at_exit clean

# Requires a command to succeed and print a text: says TEXT COMMAND...
says() {
    "${@:2}" >output 2>&1 || fail "${*:2}: $(cat output)"
    grep -qF -- "$1" output || fail "${*:2} should say \"$1\": $(cat output)"
}
# Requires a command to fail and print a text: refuses TEXT COMMAND...
refuses() {
    if "${@:2}" >output 2>&1; then fail "${*:2} should fail: $(cat output)"; fi
    grep -qF -- "$1" output || fail "${*:2} should say \"$1\": $(cat output)"
}
equal() { [ "$2" = "$3" ] || fail "$1: expected \"$2\", found \"$3\""; }

# Another build of the program.
{ cat "$program"; echo changed; } >changed
chmod +x changed

setup() { ssh "$1" "/opt/packaging/setup.sh $2 --program /opt/${build:-first} ${*:3}"; }
token() { ssh h1 "hearsay host add $*"; }
pid() { ssh "$1" "systemctl show --value --property MainPID $2" </dev/null; }
works() { says "$1" ssh h1 "hearsay exec --on $1 --timeout 30s -- uname -n"; }
enrolment() { ssh "$1" 'cat /var/lib/hearsay/agent/server'; }

test_server() {
    step 'server: refusals'
    refuses 'needs root' ssh h1 'runuser -u nobody -- /opt/packaging/setup.sh server'
    refuses 'systemd does not run' docker run --rm --network none --volume "$packaging:/p:ro" "$name" /p/setup.sh server
    refuses 'cargo is not in PATH' ssh h1 '/opt/packaging/setup.sh server'
    refuses 'is not hearsay' ssh h1 '/opt/packaging/setup.sh server --program /bin/true'
    refuses 'not a valid value' setup h1 server "--advertise 'a b'"
    ssh h1 'systemd-run --quiet --unit squatter --socket-property ListenStream=127.0.0.1:7480 sleep infinity'
    refuses 'in use' setup h1 server
    equal 'the failed server' 'disabled inactive' \
        "$(ssh h1 'systemctl is-enabled hearsay-server; systemctl is-active hearsay-server' | xargs)"
    ssh h1 'systemctl stop squatter.socket'

    step 'server: first run and repeat'
    says 'The server runs' setup h1 server --advertise h1
    says 'hearsay1:h1:7481' token
    local before
    before=$(pid h1 hearsay-server)
    says 'The server runs' setup h1 server
    equal 'the process after a repeat' "$before" "$(pid h1 hearsay-server)"
    refuses 'does not start' setup h1 server --listen 127.0.0.1:7480
    says 'hearsay1:h1:7481' token
}

test_hosts() {
    step 'host: refusals'
    refuses 'no join token' setup h2 host </dev/null
    token | cut -c 1-130 | refuses 'incomplete or wrong' setup h2 host
    token | sed 's/:7481:/:7499:/' | refuses 'refused' setup h2 host --wait 5
    ssh h2 '[ ! -e /etc/hearsay/host.env ] && ! systemctl --quiet is-enabled hearsay-host' ||
        fail 'a failure left a host'

    step 'host: first run, with CRLF'
    token h2 >used
    sed 's/$/\r/' used | says 'is connected' setup h2 host
    works h2
    refuses 'refuses this host' setup h1 host <used
    token --json | says 'is connected' setup h1 host
    works h1

    step 'host: repeats keep the enrolment'
    local before process
    before=$(enrolment h2) process=$(pid h2 hearsay-host)
    says 'is connected' setup h2 host <used
    says 'is connected' setup h2 host </dev/null
    token h2 | says 'enrolled already' setup h2 host
    token other | refuses 'enrolled as h2' setup h2 host
    equal 'the enrolment' "$before" "$(enrolment h2)"
    works h2
    equal 'the process after repeats' "$process" "$(pid h2 hearsay-host)"

    step 'host: without its server, and after its removal'
    ssh h1 'systemctl stop hearsay-server'
    refuses 'gets no session' setup h2 host --wait 3 </dev/null
    ssh h1 'systemctl start hearsay-server && hearsay host rm h2'
    refuses 'was removed' setup h2 host <used
    token h2 | says 'is connected' setup h2 host
    works h2

    step 'host: a failure after the enrolment keeps the token that belongs to the new key'
    ssh h1 'hearsay host rm h2'
    token h2 >used
    # The refusal of the old key stays visible, and the session does not.
    ssh h2 'echo HEARSAY_LOG=warn >>/etc/hearsay/host.env'
    refuses 'is now enrolled' setup h2 host --wait 8 <used
    works h2
    ssh h2 'sed -i /HEARSAY_LOG/d /etc/hearsay/host.env'
    says 'is connected' setup h2 host </dev/null
}

test_upgrade() {
    step 'upgrade'
    local before host unit user
    before=$(enrolment h2)
    build=changed says 'installing' setup h1 server
    build=changed says 'installing' setup h2 host </dev/null
    for unit in 'h1 hearsay-server hearsay' 'h1 hearsay-host root' 'h2 hearsay-host root'; do
        read -r host unit user <<<"$unit"
        ssh "$host" "runuser -u $user -- cmp /opt/changed /proc/$(pid "$host" "$unit")/exe" || fail "$unit is outdated"
    done
    equal 'the enrolment' "$before" "$(enrolment h2)"
    docker restart "$name-h2" >/dev/null
    wait_for_host h2
    works h2

    step 'the Debian package takes over'
    DPKG_DEB_COMPRESSOR_TYPE=none "$packaging/deb.sh" --program "$program" hearsay.deb >/dev/null
    scp hearsay.deb h2:/opt/
    ssh h2 'dpkg -i /opt/hearsay.deb' </dev/null >/dev/null
    equal 'the units' 'active disabled' \
        "$(ssh h2 'systemctl is-active hearsay-host; systemctl is-enabled hearsay-agent' | xargs)"
    build=changed refuses 'belongs to the Debian package' setup h2 host </dev/null
    says 'is connected' ssh h2 '/opt/packaging/setup.sh host' </dev/null
    equal 'changed files of the package' '' "$(ssh h2 'dpkg --verify hearsay')"
    works h2
}

test_systemd() {
    make_hosts '' h1 h2
    local host
    for host in h1 h2; do
        scp "$packaging" "$host:/opt/packaging"
        scp "$program" "$host:/opt/first"
        scp changed "$host:/opt/changed"
    done
    # It stands for a distribution without dpkg.
    ssh h1 'rm /usr/bin/dpkg* /usr/bin/deb-systemd-*'
    test_server
    test_hosts
    test_upgrade
}

compose() { "$packaging/setup.sh" compose --project "$project" --program "${build:-$program}" "$@"; }
containers() { docker ps --quiet --filter "name=^$project-" | sort; }
enrolments() { "$program" --json host ls | grep -o '"enrolled_at":[0-9]*'; }

test_compose() {
    step 'compose: first run'
    local port before started
    port=$(python3 -c 'import socket; print(socket.create_server(("127.0.0.1", 0)).getsockname()[1])')
    export HEARSAY_LOGIN=$work/login.toml
    touch composed
    says 'Remove everything' compose --port "$port" --subnet 10.79.213
    equal 'the published ports' "7480/tcp -> 127.0.0.1:$port" "$(docker port "$project-server")"
    docker exec "$project-server" cat /var/lib/hearsay/server/first-password | "$program" login "http://127.0.0.1:$port"
    says h3 "$program" exec --on all -- uname -n

    step 'compose: the example'
    mkdir bin
    ln -s "$program" bin/hearsay
    PATH=$work/bin:$PATH says 'All 3 hosts run 1.0 again' "$packaging/../examples/update/run.sh" h2

    step 'compose: repeat, with another password'
    before=$(enrolments) started=$(containers)
    echo another-password | "$program" account password admin
    says "127.0.0.1:$port" compose
    equal 'the containers' "$started" "$(containers)"

    step 'compose: upgrade'
    local options=()
    # The image of the hosts above serves as a base.
    if docker image inspect "$name" >/dev/null 2>&1; then options=(--base "$name"); fi
    build=$work/changed says 'Remove everything' compose "${options[@]}"
    equal 'the enrolments' "$before" "$(enrolments)"
    says "$(sha256sum <changed | cut -c 1-64)" "$program" exec --on h2 -- sha256sum /usr/bin/hearsay

    step 'compose: a removed host returns; the port is taken'
    "$program" host rm h3
    build=$work/changed refuses 'Log in, and repeat' compose
    echo another-password | docker exec --interactive "$project-server" hearsay login http://127.0.0.1:7480
    build=$work/changed says 'enrolling h3' compose
    project=$project-2 refuses '--port' compose --port "$port" --subnet 10.79.214
    project=$project-2 says Removed compose --remove

    step 'compose: removal'
    says Removed compose --remove
    rm composed
    equal 'what is left' '' "$({ docker ps --all && docker volume ls && docker network ls && docker images; } |
        grep -F "$project")"
}

[ "${2:-}" = compose ] || test_systemd
[ "${2:-}" = systemd ] || test_compose
step 'setup.sh has passed'

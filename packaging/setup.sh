#!/usr/bin/env bash
# Sets up the control plane. See docs/control/deploy.md.
set -euo pipefail
umask 022
packaging=$(dirname "$(realpath "${BASH_SOURCE[0]}")")
repository=$(dirname "$packaging")

usage() {
    cat <<'END'
Usage: setup.sh server  [--advertise NAME[:PORT]] [--http ADDRESS] [--listen ADDRESS]
       setup.sh host    [--name NAME] < TOKEN
       setup.sh compose [--base IMAGE] [--port PORT] [--subnet A.B.C] [--project NAME] [--remove]

  server    Run the server on this machine. Needs root and systemd.
  host      Make this machine a host. Reads a join token, or the output of `hearsay host add`. Needs root and systemd.
  compose   Run a server and three hosts in Docker containers.

All of them take:
  --program FILE   The program `hearsay`. Default: build it with cargo
  --wait SECONDS   Longest wait for a service to work. Default: 45

compose takes:
  --base IMAGE     Base of the images, with sh and a recent C library. Default: scratch, with this machine's tools
  --port PORT      Port of the API and the web UI on 127.0.0.1. Default: 7480
  --subnet A.B.C   The server gets A.B.C.10. Run --remove before you change it. Default: 10.79.0
  --project NAME   Prefix of all names. Repeat it in each command. Default: hearsay-control
  --remove         Remove the containers, volumes, network and images

A repeat keeps data, keys and enrolment, and upgrades a changed program. A token of another server enrols the host
there. A failure restores the settings, but leaves the new program, which may have migrated the database.

server and host use the paths of the Debian package, which can take over later: /usr/bin/hearsay,
/usr/lib/systemd/system/hearsay-*.service, /etc/hearsay and /var/lib/hearsay. server logs root in as admin. host needs
the agent's log at the level info.

host takes its name from --name, else from the output of `hearsay host add`, else from the machine. To remove a set-up
without the package, with all its data: disable and stop the units, delete those paths, and run `userdel hearsay`.

The containers have no systemd, so a restart ends their commands and daemons. The API is not encrypted between them.
END
}

fail() {
    printf 'setup.sh: %s\n' "$*" >&2
    exit 1
}

misuse() {
    printf 'setup.sh: %s. See setup.sh --help\n' "$*" >&2
    exit 2
}

# Sets `program` to a file that runs on this machine.
provide_program() {
    if [ -z "$program" ]; then
        command -v cargo >/dev/null ||
            fail 'cargo is not in PATH. Run "cargo build --release -p hearsay-cli" where it is, and pass' \
                '--program target/release/hearsay'
        local target
        target=$(realpath -m "${CARGO_TARGET_DIR:-$repository/target}")
        (cd "$repository" && cargo build --release --locked -p hearsay-cli --target-dir "$target" </dev/null) ||
            fail 'cargo cannot build the program'
        program=$target/release/hearsay
    fi
    [ -f "$program" ] || fail "there is no file $program: --program takes the program hearsay"
    [ -x "$program" ] || fail "$program is not executable: chmod +x $program"
    program=$(realpath -- "$program")
    local answer
    answer=$("$program" --version 2>&1 </dev/null) || fail "the program does not run on this machine: $answer"
    [[ $answer == 'hearsay '* ]] || fail "--program is not hearsay: its version is \"${answer%%$'\n'*}\""
    "$program" server --help >/dev/null 2>&1 || fail 'the program was built without the control plane'
}

# Options become settings of systemd and Compose, so their characters are limited.
declare -A patterns=(
    [program]='.+' [wait]='[1-9][0-9]{0,4}' [name]='[A-Za-z0-9][A-Za-z0-9._-]*'
    [advertise]='[][A-Za-z0-9.:_-]+' [http]='[][0-9A-Fa-f.:]+:[0-9]+' [listen]='[][0-9A-Fa-f.:]+:[0-9]+'
    [base]='[A-Za-z0-9][A-Za-z0-9._/:@-]*' [port]='[1-9][0-9]{0,4}' [subnet]='[0-9]{1,3}(\.[0-9]{1,3}){2}'
    [project]='[a-z0-9][a-z0-9-]*'
)
program='' wait=45 name='' advertise='' http='' listen='' base='' port='' subnet='' project=hearsay-control remove=''

role=${1:-}
case $role in
    server) options='advertise http listen' ;;
    host) options='name' ;;
    compose) options='base port subnet project remove' ;;
    -h | --help) usage && exit ;;
    *) misuse 'the first argument must be server, host or compose' ;;
esac
shift
while [ $# -gt 0 ]; do
    case $1 in
        -h | --help) usage && exit ;;
        *hearsay1:*) misuse 'the join token belongs on standard input, where other users cannot see it' ;;
        --*=*) set -- "${1%%=*}" "${1#*=}" "${@:2}" ;;
    esac
    option=${1#--}
    [[ $1 =~ ^--[a-z]+$ && " program wait $options " == *" $option "* ]] || misuse "$role does not take $1"
    if [ "$option" = remove ]; then
        remove=yes
        shift
        continue
    fi
    [ $# -gt 1 ] || misuse "$1 needs a value"
    [[ $2 =~ ^${patterns[$option]}$ ]] || misuse "\"$2\" is not a valid value of $1"
    printf -v "$option" %s "$2"
    shift 2
done

work=$(mktemp -d)
# The command that takes back an unfinished change.
undo=(true)
trap '"${undo[@]}"; rm -rf "$work"' EXIT
trap 'exit 130' HUP INT TERM

# shellcheck source=packaging/setup/systemd.sh
. "$packaging/setup/systemd.sh"
# shellcheck source=packaging/setup/server.sh
. "$packaging/setup/server.sh"
# shellcheck source=packaging/setup/host.sh
. "$packaging/setup/host.sh"
# shellcheck source=packaging/setup/compose.sh
. "$packaging/setup/compose.sh"
"set_up_$role"

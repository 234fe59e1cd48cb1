#!/usr/bin/env bash
# Builds the laboratory, and passes its arguments to `hearsay-lab run`, which takes a plan to its report.
#
#   experiments/run.sh [PLAN] [--backend auto|docker|netns|local|sim] [--out DIR] [--page] [--bin DIR]
#
# PLAN is a file or the name of one in experiments/plans. `hearsay-lab run --help` lists all options.
# With --bin DIR it takes the programs from that folder, instead of building them.
set -euo pipefail

here=$(dirname -- "$(readlink -f -- "${BASH_SOURCE[0]}")")
root=$(dirname -- "$here")

fail() {
    printf 'run.sh: %s\n' "$*" >&2
    exit 1
}

# Installs Debian packages if possible. Otherwise names them and ends.
need() {
    local what=$1
    shift
    if [ "$(id -u)" != 0 ] || ! command -v apt-get >/dev/null; then
        fail "$what is missing. On Debian: apt-get install $*"
    fi

    echo "$what is missing: apt-get install $*" >&2
    { apt-get update -qq && DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "$@"; } >&2 ||
        fail "$what could not be installed (packages $*)"
}

build() {
    [ -n "${HOME:-}" ] && [ -d "$HOME/.cargo/bin" ] && PATH=$PATH:$HOME/.cargo/bin
    if ! command -v cargo >/dev/null; then
        # The cargo package of a distribution is often too old. rustup installs a current one.
        apt-cache show rustup >/dev/null 2>&1 || fail 'Rust (cargo) is missing: install rustup, https://rustup.rs'
        need 'Rust (cargo)' rustup
        rustup default stable >&2
    fi
    command -v cc >/dev/null || need 'a C compiler, which Rust links with,' gcc libc6-dev

    echo 'building the programs, which takes some minutes the first time …' >&2
    cargo build --manifest-path "$root/Cargo.toml" --release >&2 || fail 'the build failed: see above'
}

case " $* " in
    *' --backend'[\ =]docker' '* | *' --backend'[\ =]netns' '*) command -v ip >/dev/null || need 'the command ip' iproute2 ;;
esac

bin=''
arguments=()
while [ $# -gt 0 ]; do
    case $1 in
        -h | --help)
            sed -n '2,7s/^# \{0,1\}//p' "${BASH_SOURCE[0]}"
            exit ;;
        --bin=*) bin=${1#*=} ;;
        --bin)
            [ $# -ge 2 ] || fail '--bin needs a value'
            bin=$2
            shift ;;
        *) arguments+=("$1") ;;
    esac
    shift
done

if [ -z "$bin" ]; then
    bin=${CARGO_TARGET_DIR:-$root/target}/release
    build
fi
[ -x "$bin/hearsay-lab" ] || fail "--bin $bin: there is no program hearsay-lab in it. Without --bin, it is built"

exec "$bin/hearsay-lab" run --plans "$here/plans" --out "$here/results" "${arguments[@]}"

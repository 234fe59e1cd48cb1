# shellcheck shell=bash
# Set-up for every check and script of CI: folders, failures, skips and clean-up. It changes to the top of the
# repository, and reads waiting.sh and packages.sh.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
repository=$PWD
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
export CARGO_TARGET_DIR=$target CARGO_BUILD_JOBS=${CARGO_BUILD_JOBS:-$(nproc)} CARGO_TERM_COLOR=never
# The name of each container, image, network and namespace must contain this label. The runner finds leftovers by it.
# shellcheck disable=SC2034 # The checks use it.
label=${CHECK_LABEL:-hsc-$(printf %08x "$SRANDOM")}
work=$(mktemp -d)
clean_ups=()

# Runs a command at the exit, before those that were added earlier.
at_exit() { clean_ups=("${*@Q}" "${clean_ups[@]}"); }

finish() {
    local exit_status=$? line
    # A second signal must not cut the clean-up short.
    trap '' HUP INT TERM PIPE
    set +e
    for line in "${clean_ups[@]}"; do eval "$line"; done
    rm -rf "$work"
    exit "$exit_status"
}
trap finish EXIT
trap 'exit 129' HUP
trap 'exit 130' INT
trap 'exit 141' PIPE
trap 'exit 143' TERM

# For `at_exit`: prints the ends of the files that match a pattern, if the script has failed.
show_logs() { [ "$exit_status" = 0 ] || compgen -G "$1" | xargs -rd '\n' tail -vn 15; }

step() { printf '\n=== %s (%ss)\n' "$*" "$SECONDS"; }

fail() {
    printf 'FAILED: %s\n' "$*" >&2
    exit 1
}

# Reports what this machine cannot check, and returns. With HEARSAY_CI_STRICT=1 that is a failure.
skip() {
    [ "${HEARSAY_CI_STRICT:-}" != 1 ] || fail "$*"
    printf 'SKIPPED: %s\n' "$*" >&2
}

# Runs a command, and shows its output only if it fails. What the runner must see is always shown.
quietly() {
    local output=$work/output.$BASHPID
    "$@" >"$output" 2>&1 || { tail -n 60 "$output" >&2; return 1; }
    grep -aE '^(FAILED|SKIPPED): ' "$output" >&2 || true
}

# Prints a range of seeds that depends on the commit, so that a failure can be repeated: commit_seeds COUNT
commit_seeds() {
    local first=$((0x$(git rev-parse HEAD | cut -c1-10) + 1000000))
    echo "$first..$((first + $1))"
}

# Makes Cargo run each executable under the watchdog, so that a test that hangs fails by its name.
watch_tests() {
    local host
    provide apt:python3
    host=$(rustc --print host-tuple | tr 'a-z.-' 'A-Z__')
    # Cargo would split an absolute path at its spaces.
    export "CARGO_TARGET_${host}_RUNNER=checks/lib/watchdog.py"
}

# Runs the executables of `cargo test --workspace` whose first source file is below a path. A selection of packages
# would compile their dependencies again with other features. The tests have their full sizes, unless
# HEARSAY_TEST_SIZE says otherwise: run_tests PATH [ARGUMENT...]
run_tests() {
    local executable manifest
    local -x HEARSAY_TEST_SIZE=${HEARSAY_TEST_SIZE:-full}
    provide apt:jq apt:python3
    cargo test --workspace --locked --quiet --no-run --message-format json-render-diagnostics |
        jq -r --arg path "$repository/$1" 'select(.profile.test and (.target.src_path | startswith($path)))
            | "\(.executable)\t\(.manifest_path)"' >"$work/executables"
    while IFS=$'\t' read -r executable manifest; do
        (cd "${manifest%/*}" && "$repository/checks/lib/watchdog.py" "$executable" "${@:2}" </dev/null) ||
            fail "tests of $executable"
    done <"$work/executables" | tee "$work/tests"
    grep -q '^test result: ok\. [1-9]' "$work/tests" || fail "no test has run: $*"
}

# shellcheck source=checks/lib/waiting.sh
. checks/lib/waiting.sh
# shellcheck source=checks/lib/packages.sh
. checks/lib/packages.sh

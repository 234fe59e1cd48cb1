# shellcheck shell=bash
# The released commits, and how cargo builds them. See docs/compatibility.md.
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"

# Release 0.1.0 (ac33f68) is not among them, since no later one is compatible with it.
# shellcheck disable=SC2034 # The checks use it.
releases=(5318529 a4a1164 7f75236)

# The programs of these releases all print the version 0.1.0, so a check must be told which one it has.
declare -A release_numbers=([5318529]=0.1.1 [a4a1164]=0.1.2 [7f75236]=0.1.3)

# Prints the number and the commit of a release: release_name COMMIT
release_name() { echo "${release_numbers[$1]} ($1)"; }

# Succeeds if a release is older than the one with a number: is_before COMMIT NUMBER
is_before() { ! printf '%s\n' "$2" "${release_numbers[$1]}" | sort --version-sort --check=quiet; }

# All versions are built in one folder, so that they share their dependencies. Cargo tells them apart only by
# modification times, so each is unpacked with new ones (tar -m) right before its build.
export CARGO_TARGET_DIR=$target/compat CARGO_INCREMENTAL=0
# Only rustdoc's JSON needs this, but each change of it rebuilds all procedural macros and their users.
export RUSTC_BOOTSTRAP=1

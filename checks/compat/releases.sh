# shellcheck shell=bash
# The released commits, and how cargo builds them. See docs/compatibility.md.
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"

# shellcheck disable=SC2034 # The checks use it.
releases=(5318529 a4a1164)

# All versions are built in one folder, so that they share their dependencies. Cargo tells them apart only by
# modification times, so each is unpacked with new ones (tar -m) right before its build.
export CARGO_TARGET_DIR=$target/compat CARGO_PROFILE_DEV_DEBUG=false CARGO_INCREMENTAL=0
# Only rustdoc's JSON needs this, but each change of it rebuilds all procedural macros and their users.
export RUSTC_BOOTSTRAP=1

#!/usr/bin/env bash
# `cargo test --workspace` with the full sizes of the tests for statistics and chaos. Further arguments go to Cargo.
# programs: tests
# minutes: 12
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"

provide apt:chromium apt:curl apt:ip=iproute2 deb:serf pip:serfclient
watch_tests
HEARSAY_TEST_SIZE=full cargo test --workspace --locked --no-fail-fast "${@:2}"

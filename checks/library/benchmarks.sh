#!/usr/bin/env bash
# Each benchmark runs once.
# reads: tests:benches/
# minutes: 4
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"

cargo bench -p benches --locked --quiet -- --test

#!/usr/bin/env bash
# The slowest of 1,200 simulated events under 20 % loss, and false deaths in small clusters, beside release a4a1164.
# minutes: 8
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"

cargo test --release --locked --quiet -p gossip-sim --test stories -- --ignored --nocapture tail:: | tee "$work/tests"
grep -q '^test result: ok\. 2 passed' "$work/tests" || fail 'not both tests have run'

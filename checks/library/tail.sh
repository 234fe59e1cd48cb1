#!/usr/bin/env bash
# The slowest of 1,200 simulated events under 20 % loss, and false deaths in small clusters, beside release a4a1164.
# Also the traffic and the times of events under 0 to 50 % loss, beside release 0.1.3.
# minutes: 12
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"

cargo test --release --locked --quiet -p gossip-sim --test stories -- --ignored --nocapture tail:: cost:: | tee "$work/tests"
grep -q '^test result: ok\. 3 passed' "$work/tests" || fail 'not all three tests have run'

#!/usr/bin/env bash
# The slowest of 1,200 simulated events under 20 % loss, and false deaths in small clusters, stay within fixed bounds.
# So do the traffic and the times of events under 0 to 50 % loss.
# reads: tests:gossip-sim/tests/stories
# minutes: 12
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"

watch_tests
HEARSAY_TEST_TIMEOUT=3600 \
    cargo test --release --locked --quiet -p gossip-sim --test stories -- --ignored --nocapture tail:: cost:: |
    tee "$work/tests"
grep -q '^test result: ok\. 3 passed' "$work/tests" || fail 'not all three tests have run'

#!/usr/bin/env bash
# Chaos in the state, with seeds drawn from the commit, and in requests.
# reads: tests:gossip-node/src/
# minutes: 5
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"

watch_tests
HEARSAY_TEST_TIMEOUT=3600 HEARSAY_STATE_SEEDS=$(commit_seeds 1000) \
    cargo test --release --locked --quiet -p gossip-node --lib state::tests::chaos | tee "$work/tests"
grep -q '^test result: ok\. [1-9]' "$work/tests" || fail 'no test has run'

HEARSAY_TEST_TIMEOUT=3600 HEARSAY_TEST_SIZE=full \
    cargo test --release --locked --quiet -p gossip-node --lib requests::machine | tee "$work/tests"
grep -q '^test result: ok\. [1-9]' "$work/tests" || fail 'no test of requests has run'

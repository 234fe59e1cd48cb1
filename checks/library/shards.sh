#!/usr/bin/env bash
# A sharded counter while members come, go, crash and are cut off, with seeds drawn from the commit.
# reads: tests:gossip-node/src/
# minutes: 10
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"

watch_tests
HEARSAY_TEST_TIMEOUT=3600 HEARSAY_TEST_SIZE=full \
    HEARSAY_SHARD_SEEDS=$(commit_seeds 3000) HEARSAY_SHARD_AGENT_SEEDS=$(commit_seeds 300) \
    cargo test --release --locked --quiet -p gossip-node --lib shards::tests | tee "$work/tests"
grep -q '^test result: ok\. [1-9]' "$work/tests" || fail 'no test has run'

#!/usr/bin/env bash
# Chaos in the protocol and the control plane, with fixed seeds. .ci/run has the first tenth of them.
# programs: tests
# minutes: 5
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"

# Prints the range of seeds: first_seeds FULL_COUNT
first_seeds() {
    if [ "${HEARSAY_TEST_SIZE:-full}" = small ]; then echo "0..$(($1 / 10))"; else echo "0..$1"; fi
}

"$1/gossip-sim" seeds "$(first_seeds 200)" --threads "$CARGO_BUILD_JOBS"
"$1/hearsay-control-sim" control seeds "$(first_seeds 400)" --threads "$CARGO_BUILD_JOBS"
"$1/hearsay-control-sim" updates seeds "$(first_seeds 200)" --threads "$CARGO_BUILD_JOBS"
"$1/hearsay-control-sim" batches seeds "$(first_seeds 60)" --threads "$CARGO_BUILD_JOBS"

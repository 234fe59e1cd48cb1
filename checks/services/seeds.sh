#!/usr/bin/env bash
# Chaos in batches and services.
# programs: tests
# minutes: 3
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"

"$1/hearsay-control-sim" batches seeds "$(commit_seeds 100)" --threads "$CARGO_BUILD_JOBS"
HEARSAY_SERVICE_SEEDS=3000 run_tests control/core/tests/services

#!/usr/bin/env bash
# Chaos in the control plane, with seeds drawn from the commit.
# programs: tests
# minutes: 2
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"

"$1/hearsay-control-sim" control seeds "$(commit_seeds 1000)" --threads "$CARGO_BUILD_JOBS"

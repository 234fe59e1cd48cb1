#!/usr/bin/env bash
# Chaos in the protocol, with seeds drawn from the commit.
# programs: lab
# minutes: 1
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"

"$1/gossip-sim" seeds "$(commit_seeds 100)" --threads "$CARGO_BUILD_JOBS"

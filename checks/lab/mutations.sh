#!/usr/bin/env bash
# The planted bugs still apply to the source.
# reads: package:gossip-sim
# minutes: 1
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"

gossip-sim/tests/planted/run.sh --check

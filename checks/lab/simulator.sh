#!/usr/bin/env bash
# An experiment in the simulator, and its repetition.
# programs: lab
# minutes: 1
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"
# shellcheck source=checks/lib/experiment.sh
. "$repository/checks/lib/experiment.sh"

experiment sim "$1"
"$1/gossip-sim" rerun "$work/results/latest" --threads 1

#!/usr/bin/env bash
# Events spread as fast as before, by the shipped gate. .ci/run has only its clusters of 50 nodes.
# programs: tests
# minutes: 2
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"

plan=experiments/gate.toml

if [ "${HEARSAY_TEST_SIZE:-full}" = small ]; then
    plan=$work/gate.toml
    sed 's/^sizes = .*/sizes = [50]/' experiments/gate.toml >"$plan"
    grep '^nodes,\|^50,' experiments/gate.csv >"$work/gate.csv"
fi

"$1/gossip-sim" gate "$plan"

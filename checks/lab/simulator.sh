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

step 'programs from elsewhere do not get the commit of this checkout'
mkdir "$work/elsewhere"
cp "$1/gossip-sim" "$1/gossip-analysis" checks/lab/smoke.toml "$work/elsewhere"

# The programs ask git about the folder that contains them, and the temporary folder may be inside of a checkout.
GIT_CEILING_DIRECTORIES=$work experiments/run.sh "$work/elsewhere/smoke.toml" --backend sim --bin "$work/elsewhere" \
    --out "$work/elsewhere/results"

manifest=$(head -n 1 "$work/elsewhere/results/latest/records.jsonl")
[[ $manifest == *'"commit":"unknown"'* ]] || fail "the manifest names a commit: $manifest"

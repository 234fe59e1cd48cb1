#!/usr/bin/env bash
# The numbers of the findings.
# programs: lab
# needs: docker
# minutes: 15
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"
# shellcheck source=checks/lib/experiment.sh
. "$repository/checks/lib/experiment.sh"

experiments/run.sh experiments/plans/ladder/containers.toml --backend docker --instance "$label" --out "$work/results"
experiments/answer.sh --bin "$target/release" --result "$work/results/latest"

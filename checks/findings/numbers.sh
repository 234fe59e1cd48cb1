#!/usr/bin/env bash
# The numbers of the findings.
# programs: lab
# needs: docker
# minutes: 20
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"
# shellcheck source=checks/lib/experiment.sh
. "$repository/checks/lib/experiment.sh"

for plan in ladder traffic; do
    experiments/run.sh "experiments/plans/$plan/containers.toml" --backend docker \
        --instance "$label" --out "$work/$plan"
done
experiments/answer.sh --bin "$target/release" --result "$work/ladder/latest" --result "$work/traffic/latest"

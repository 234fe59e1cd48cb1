#!/usr/bin/env bash
# An experiment on local processes.
# programs: lab
# minutes: 1
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"
# shellcheck source=checks/lib/experiment.sh
. "$repository/checks/lib/experiment.sh"

experiment local "$1"

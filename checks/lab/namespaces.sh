#!/usr/bin/env bash
# An experiment on network namespaces.
# programs: lab
# needs: namespaces
# minutes: 1
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"
# shellcheck source=checks/lib/experiment.sh
. "$repository/checks/lib/experiment.sh"

experiment netns "$1"

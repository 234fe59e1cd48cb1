#!/usr/bin/env bash
# Real agents under overload.
# programs: hearsay
# needs: deb:serf
# minutes: 1
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"

experiments/load.py "$1" --sizes 10 --seconds 10 --overload 40000

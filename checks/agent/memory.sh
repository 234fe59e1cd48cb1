#!/usr/bin/env bash
# The private memory of idle agents.
# programs: hearsay
# needs: isolated
# minutes: 1
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"

hearsay/layout.py --check "$1"

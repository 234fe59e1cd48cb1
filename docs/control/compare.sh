#!/usr/bin/env bash
# Times the control plane beside release 5318529, Ansible, Salt and ClusterShell, and measures how its cost grows:
#
#   docs/control/compare.sh [RUNS]      # --help lists the parts, and how to pass programs that are built already
set -euo pipefail
exec python3 -B "$(dirname "${BASH_SOURCE[0]}")/compare/main.py" "$@"

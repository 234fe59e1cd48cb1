#!/usr/bin/env bash
# Times updates beside Ansible, and measures their memory with many hosts and with a large artifact:
#
#   docs/control/compare-updates.sh PROGRAM      # --help lists the parts and their sizes
set -euo pipefail
exec python3 -B "$(dirname "${BASH_SOURCE[0]}")/compare/updates.py" "$@"

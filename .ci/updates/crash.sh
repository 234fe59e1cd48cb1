#!/usr/bin/env bash
# Kills server, agent, runner and step at each state of an update of the kind archive: .ci/updates/crash.sh PROGRAM
# --help lists the options.
set -euo pipefail
exec python3 -B "$(dirname "${BASH_SOURCE[0]}")/crash.py" "$@"

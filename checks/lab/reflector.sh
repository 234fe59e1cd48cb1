#!/usr/bin/env bash
# The reflector with an echo pair and with Serf.
# programs: lab
# needs: namespaces deb:serf
# minutes: 2
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"

experiments/reflector.py "$1/gossip-master" --serf

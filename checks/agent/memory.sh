#!/usr/bin/env bash
# The private memory of idle agents, and of an enrolled host.
# programs: hearsay
# needs: isolated
# minutes: 2
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"
# shellcheck source=checks/lib/demo.sh
. "$repository/checks/lib/demo.sh"

python3 checks/agent/idle.py "$1"

use_program "$1"
# Read the program as after a boot.
sync "$work/bin/hearsay"
dd if="$work/bin/hearsay" iflag=nocache count=0 status=none
quietly hearsay demo up 2
quietly hearsay exec --on all -- true
sleep 20
for host in h1 h2; do
    awk '$1 == "VmRSS:" { rss = $2 * 1024 / 1e6 } $1 == "RssAnon:" { private = $2 * 1024 / 1e6 } END {
        printf "enrolled RSS %.1f MB, of which %.2f MB are private\n", rss, private
        exit !(private > 0 && private <= 2.2) }' "/proc/$(demo_pid "$host")/status" ||
        fail "$host has more than 2.2 MB of private memory"
done

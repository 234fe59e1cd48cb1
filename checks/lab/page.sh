#!/usr/bin/env bash
# The live page of a run on Docker and a report, in Chromium.
# programs: lab
# needs: docker apt:chromedriver=chromium-driver
# reads: package:gossip-page
# minutes: 2
export CHECK_PICTURES=${CHECK_PICTURES:+$(realpath -m "$CHECK_PICTURES")}
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"
# shellcheck source=checks/lib/experiment.sh
. "$repository/checks/lib/experiment.sh"

features() {
    cargo tree --locked --edges normal,build --prefix none --format '{p} {f}' "$@" | sed 's/ (\*)//' | sort -u
}
again=$(comm -23 <(features) <(features -p gossip-page -p gossip-sim -p master -p analysis -p hearsay-node))
[ -z "$again" ] || fail "the page compiles these crates again: $again"

python3 checks/lab/live_page.py --backend docker -- --instance "$label"

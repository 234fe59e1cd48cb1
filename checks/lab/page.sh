#!/usr/bin/env bash
# The live page of a run on Docker and a report, in Chromium.
# programs: lab
# needs: docker apt:chromedriver=chromium-driver
# minutes: 2
export CHECK_PICTURES=${CHECK_PICTURES:+$(realpath -m "$CHECK_PICTURES")}
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"
# shellcheck source=checks/lib/experiment.sh
. "$repository/checks/lib/experiment.sh"

python3 checks/lab/live_page.py --backend docker -- --instance "$label"

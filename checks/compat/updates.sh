#!/usr/bin/env bash
# Today's agent rolls back what a release's agent has installed, and that agent is updated to today's.
# programs: releases
# needs: docker apt:jq apt:strip=binutils apt:busybox=busybox-static apt:apt-ftparchive=apt-utils
# minutes: 3
# shellcheck source=checks/compat/releases.sh
. "$(dirname "${BASH_SOURCE[0]}")/releases.sh"

# The first release lacks this.
for release in "${releases[@]:1}"; do
    step "$release"
    HEARSAY_RELEASED=$1/$release/hearsay checks/patching/apt.sh "$1/new/hearsay" released own
done

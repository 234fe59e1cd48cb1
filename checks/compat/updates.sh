#!/usr/bin/env bash
# Today's agent rolls back what a release's agent has installed, and that agent is updated to today's.
# programs: releases
# needs: docker apt:jq apt:strip=binutils apt:busybox=busybox-static apt:apt-ftparchive=apt-utils
# minutes: 6
# shellcheck source=checks/compat/releases.sh
. "$(dirname "${BASH_SOURCE[0]}")/releases.sh"

# Release 0.1.1 has no updates.
for release in "${releases[@]:1}"; do
    step "$(release_name "$release")"

    # Patches came with 0.1.3, so the server must refuse them for an older agent.
    if is_before "$release" 0.1.3; then lacks_patches=1; else lacks_patches=0; fi
    HEARSAY_RELEASED=$1/$release/hearsay HEARSAY_RELEASED_LACKS_PATCHES=$lacks_patches \
        checks/patching/apt.sh "$1/new/hearsay" released own
done

#!/usr/bin/env bash
# The module, provider and client of the releases with today's.
# programs: releases
# minutes: 1
# shellcheck source=checks/compat/releases.sh
. "$(dirname "${BASH_SOURCE[0]}")/releases.sh"

# The first release lacks this.
for release in "${releases[@]:1}"; do
    step "$release"
    HEARSAY_RELEASED=$1/$release/hearsay-home python3 checks/compat/mixed_home.py "$1/new/hearsay-home"
done

#!/usr/bin/env bash
# The module, provider and client of the releases with today's.
# programs: releases
# minutes: 2
# shellcheck source=checks/compat/releases.sh
. "$(dirname "${BASH_SOURCE[0]}")/releases.sh"

# Release 0.1.1 has no home.
for release in "${releases[@]:1}"; do
    step "$(release_name "$release")"

    # Extended settings came with 0.1.3.
    if is_before "$release" 0.1.3; then
        parts=(old_provider old_module)
    else
        parts=(extended_at_old_provider extended_at_old_module)
    fi
    HEARSAY_RELEASED=$1/$release/hearsay-home python3 checks/compat/mixed_home.py "$1/new/hearsay-home" \
        provider_first module_first "${parts[@]}" level_3_at_old_provider level_3_at_old_module
done

#!/usr/bin/env bash
# Redis services that a release has added.
# programs: releases
# needs: namespaces apt:jq apt:redis-cli=redis-tools
# minutes: 6
# shellcheck source=checks/compat/releases.sh
. "$(dirname "${BASH_SOURCE[0]}")/releases.sh"

# The first release lacks this.
for release in "${releases[@]:1}"; do
    step "$release"
    HEARSAY_RELEASED=$1/$release/hearsay checks/services/replicas.sh "$1/new/hearsay"
done

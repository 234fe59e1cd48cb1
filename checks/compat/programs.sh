#!/usr/bin/env bash
# Agents, servers, hosts and command lines of the releases with today's, and upgrades of their data.
# programs: releases
# needs: apt:jq apt:curl deb:serf deb:initdb=postgresql
# minutes: 8
# shellcheck source=checks/compat/releases.sh
. "$(dirname "${BASH_SOURCE[0]}")/releases.sh"

for release in "${releases[@]}"; do
    step "the programs of $(release_name "$release") with today's"
    checks/lib/postgres bash checks/compat/mixed-versions.sh "$1/$release/hearsay" "$1/new/hearsay" "$release"
done

#!/usr/bin/env bash
# Today's server goes on at a release's positions in Kafka, and `--via` of each works with the other's server.
# programs: releases
# needs: apt:jq apt:kcat
# minutes: 4
# shellcheck source=checks/compat/releases.sh
. "$(dirname "${BASH_SOURCE[0]}")/releases.sh"

# Release 0.1.1 does not know Kafka.
for release in "${releases[@]:1}"; do
    step "$(release_name "$release")"
    bash checks/compat/kafka-positions.sh "$1" "$release"
done

#!/usr/bin/env bash
# Redis and ZooKeeper services that a release has added, and new ones on its agents.
# programs: releases
# needs: namespaces apt:jq apt:redis-cli=redis-tools apt:java=default-jre-headless
# needs: isolated apt:/usr/share/java/zookeeper.jar=zookeeper pip:kazoo==2.10.0
# minutes: 11
# shellcheck source=checks/compat/releases.sh
. "$(dirname "${BASH_SOURCE[0]}")/releases.sh"

# The first release lacks this.
for release in "${releases[@]:1}"; do
    step "$release"
    export HEARSAY_RELEASED=$1/$release/hearsay
    checks/services/replicas.sh "$1/new/hearsay"
    for software in redis zookeeper; do
        PYTHONPATH=checks "checks/services/$software-daily.py" "$1/new/hearsay" upgrade
    done
    PYTHONPATH=checks python3 -B checks/compat/old_agents.py "$1/new/hearsay"
done

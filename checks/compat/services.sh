#!/usr/bin/env bash
# Redis and ZooKeeper services that a release has added, and new ones on its agents.
# programs: releases
# needs: namespaces apt:jq apt:redis-cli=redis-tools apt:java=default-jre-headless
# needs: isolated apt:/usr/share/java/zookeeper.jar=zookeeper pip:kazoo==2.10.0
# minutes: 19
# shellcheck source=checks/compat/releases.sh
. "$(dirname "${BASH_SOURCE[0]}")/releases.sh"

# Release 0.1.1 has no services.
for release in "${releases[@]:1}"; do
    step "$(release_name "$release")"
    export HEARSAY_RELEASED=$1/$release/hearsay

    if is_before "$release" 0.1.3; then
        # Its agents can neither compare the data of Redis nor change the members of a service.
        replica_parts=()
        agent_parts=(redis_refused zookeeper_refused)
    else
        # These parts compare the data with what the release's agents have noted about it.
        replica_parts=(ordinary empty promoted older)
        agent_parts=(redis_accepted zookeeper_accepted)
    fi

    checks/services/replicas.sh "$1/new/hearsay" "${replica_parts[@]}"
    for software in redis zookeeper; do
        PYTHONPATH=checks "checks/services/$software-daily.py" "$1/new/hearsay" upgrade
    done
    PYTHONPATH=checks python3 -B checks/compat/old_agents.py "$1/new/hearsay" "${agent_parts[@]}"
done

#!/bin/bash
# Healthy: it is registered with the namenode.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/lib.sh" && . "$HEARSAY_CONFIG/env"
actors=$(jmx "${DATANODE[@]}" service=DataNode,name=DataNodeInfo BPServiceActorInfo)
[[ $actors == *RUNNING* ]] || fail 'not registered with the namenode'
echo datanode

#!/bin/bash
# Healthy: it responds, and the namenode has a recent checkpoint, unless this member has only just started.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/hdfs.sh" && . "$HEARSAY_STACK/checkpoints.sh"

# This is only a sign of life. The namenode may have rejected a checkpoint that this daemon calls done.
jmx 'the secondary namenode' "${SECONDARY[@]}" service=SecondaryNameNode,name=SecondaryNameNodeInfo LastCheckpointTime \
    >/dev/null

# A restart of this member would not bring the namenode back.
if ! figures=$(namenode_figures 2>/dev/null); then
    echo 'no response from the namenode'
    exit
fi

# Hadoop only logs that it can make no checkpoint of another file system.
own_pool=$(sed -n 's/^blockpoolID=//p' "$HEARSAY_STORAGE/checkpoint/current/VERSION" 2>/dev/null) || true
if [ -n "$own_pool" ] && pool=$(ask_namenode NameNodeInfo BlockPoolId 2>/dev/null) && [ "$pool" != "$own_pool" ]; then
    fail 'its checkpoint is of another file system. If files are missing, the namenode was formatted: move its' \
        'storage away, and repair it. Otherwise take this member out, and add it again'
fi

uptime=$(($(date +%s) - $(stat -c %Y "$HEARSAY_ROOT/started")))
if is_checkpoint_overdue "$figures" && [ "$uptime" -gt "$(checkpoint_age_max)" ]; then
    fail "checkpoints do not reach the namenode ($(describe_checkpoint "$figures")): see the logs of both"
fi
describe_checkpoint "$figures"

#!/bin/bash
# Safe: the namenode has left safe mode, no block is down to its last replica, and the other datanodes are really there.
# shellcheck source=/dev/null disable=SC2153
. "$HEARSAY_STACK/hdfs.sh"

# The namenode's leave.sh has the blocks of a leaving datanode copied before it stops, even those with one replica.
[[ ! ${HEARSAY_OPERATION:-} =~ ^(shrink|replace)$ ]] || exit 0

# Prints the number of blocks that have lost all but one of their replicas. Not every under-replicated block is in
# danger, since MapReduce asks for ten replicas of a job's files: count_endangered_blocks FIGURES
count_endangered_blocks() {
    local replicated groups
    replicated=$(jmx_attribute HighestPriorityLowRedundancyReplicatedBlocks <<<"$1")
    groups=$(jmx_attribute HighestPriorityLowRedundancyECBlocks <<<"$1")
    if [ -z "$replicated" ]; then
        # Older releases count only all of them.
        replicated=$(jmx_attribute UnderReplicatedBlocks <<<"$1")
    fi

    echo $((replicated + ${groups:-0}))
}

require_no_safe_mode

figures=$(namenode_figures)
missing=$(jmx_attribute MissingBlocks <<<"$figures")
[ -n "$missing" ] || fail 'the namenode does not report its blocks'
[ "$missing" = 0 ] || fail "$missing blocks are missing"

require_other_datanodes "$DATANODE_NAME"

# A single datanode has the only replica of every block. After `grow`, only the files that follow know of others.
if [ "$DATANODES" = one ] && ! grep -qsx DATANODES=several "$HEARSAY_NEXT_CONFIG/env"; then
    sole_member 'it is the only datanode, so no file can be read while it is down'
fi

endangered=$(count_endangered_blocks "$figures")
[ "$endangered" = 0 ] || fail "$endangered blocks have no replica to spare"

if [ "$REPLICATION" = 1 ]; then
    reason=$(describe_single_replicas "$figures")
    [ -z "$reason" ] || never_safe "$reason"
fi

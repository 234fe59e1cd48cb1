#!/bin/bash
# Safe: the namenode has left safe mode, no block is down to its last replica, and the other datanodes are really there.
# shellcheck source=/dev/null disable=SC2153
. "$HEARSAY_STACK/hdfs.sh"

# The namenode's leave.sh has the blocks of a leaving datanode copied before it stops, even those with one replica.
[[ ! ${HEARSAY_OPERATION:-} =~ ^(shrink|replace)$ ]] || exit 0

require_spare_replicas() {
    local blocks missing endangered endangered_groups
    blocks=$(namenode_figures)

    missing=$(jmx_attribute MissingBlocks <<<"$blocks")
    [ -n "$missing" ] || fail 'the namenode does not report its blocks'
    [ "$missing" = 0 ] || fail "$missing blocks are missing"

    # A single datanode has the only replica of every block. After `grow`, only the files that follow know of others.
    if [ "$DATANODES" = one ] && ! grep -qsx DATANODES=several "$HEARSAY_NEXT_CONFIG/env"; then return; fi

    # A block that was written with one replica lacks none, so the namenode does not count it below.
    [ "$REPLICATION" != 1 ] || [ "$(jmx_attribute BlocksTotal <<<"$blocks")" = 0 ] ||
        fail 'files have been written with one replica, and could not be read meanwhile'

    # Not every under-replicated block is in danger: MapReduce asks for ten replicas of a job's files.
    endangered=$(jmx_attribute HighestPriorityLowRedundancyReplicatedBlocks <<<"$blocks")
    endangered_groups=$(jmx_attribute HighestPriorityLowRedundancyECBlocks <<<"$blocks")
    if [ -z "$endangered" ]; then
        # Older releases count only all of them.
        endangered=$(jmx_attribute UnderReplicatedBlocks <<<"$blocks")
    fi

    endangered=$((endangered + ${endangered_groups:-0}))
    [ "$endangered" = 0 ] || fail "$endangered blocks have no replica to spare"
}

require_no_safe_mode
require_spare_replicas
require_other_datanodes "$DATANODE_NAME"

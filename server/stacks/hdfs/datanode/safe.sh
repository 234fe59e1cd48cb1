#!/bin/bash
# Safe: the namenode has left safe mode, no block is down to its last replica, and the other datanodes are really there.
# shellcheck source=/dev/null disable=SC2153
. "$HEARSAY_STACK/hdfs.sh"

# Datanodes send a heartbeat every 3 s.
SILENCE_MAX=6

require_spare_replicas() {
    local blocks missing endangered endangered_groups
    blocks=$(http_get 'the namenode' "${NAMENODE[@]}" '/jmx?qry=Hadoop:service=NameNode,name=FSNamesystem')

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

# The namenode counts the replicas of a dead datanode for more than ten minutes.
require_other_datanodes() {
    local datanodes name details silence http_address connection
    datanodes=$(live_datanodes)
    [ -n "$datanodes" ] || fail 'the namenode lists no live datanode'

    while read -r name details; do
        [ "$name" != "$DATANODE_NAME" ] || continue
        [ "$(json_value adminState <<<"$details")" != Decommissioned ] || continue

        silence=$(json_value lastContact <<<"$details")
        [ "$silence" -le "$SILENCE_MAX" ] || fail "the datanode $name has been silent for $silence s"

        # That leaves the first seconds after a death. The name has the address at which the datanode listens.
        http_address=$(json_value infoAddr <<<"$details")
        connection=$(datanode_connection "${name%:*}" "${http_address##*:}")
        [[ $connection == *RUNNING* ]] || fail "the datanode $name is not registered with the namenode"
    done <<<"$datanodes"
}

safe_mode=$(ask_namenode NameNodeInfo Safemode)
[ -z "$safe_mode" ] || fail 'the namenode is in safe mode'

require_spare_replicas
require_other_datanodes

#!/bin/bash
# Refuses a start that may lose files, and a change that safe.sh would end only after the namenode has restarted.
# shellcheck source=/dev/null disable=SC2153
. "$HEARSAY_STACK/hdfs.sh"

if [[ $HEARSAY_OPERATION = start && -n ${HEARSAY_WITH_DATA:-} ]]; then
    emptied=$(tr ' ' '\n' <<<"$HEARSAY_EMPTY" | grep -c '/datanode$') || true
    [ "$emptied" -lt "$REPLICATION" ] ||
        require_accept_loss "$emptied of the datanodes would start empty, and lose each block that no other has"
fi

[[ -n $HEARSAY_RESTARTS && -n $HEARSAY_RUNNING && -z $HEARSAY_FORCE && $DATANODES = several ]] || exit 0

HEARSAY_CONFIG=$HEARSAY_RUNNING_CONFIG
. "$HEARSAY_CONFIG/env"
[ "$REPLICATION" = 1 ] || exit 0

# The change may be the repair of the namenode.
figures=$(namenode_figures 2>/dev/null) || exit 0

reason=$(describe_single_replicas "$figures")
[ -z "$reason" ] || fail "a datanode cannot restart, since $reason, or use --force"

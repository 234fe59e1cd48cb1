#!/bin/bash
# Decommissions a datanode: the namenode copies its blocks to the others, while it still serves them.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/hdfs.sh" && . "$HEARSAY_STACK/namenode/exclude.sh"

port=$((FIRST_DATANODE_PORT + 10 * HEARSAY_MEMBER_OFFSET))
leaving=$HEARSAY_MEMBER_ADDRESS:$port
endpoint=$leaving
if [[ $HEARSAY_MEMBER_ADDRESS == *:* ]]; then endpoint="[$HEARSAY_MEMBER_ADDRESS]:$port"; fi

# Prints the state of the leaving datanode, or nothing if the namenode does not list it as live.
admin_state() {
    live_datanodes | awk -v name="$leaving" '$1 == name' | json_value adminState
}

# In safe mode the namenode copies nothing, and may not know all datanodes and blocks yet.
[ -n "$HEARSAY_FORCE" ] || require_no_safe_mode

update_exclude_file "$endpoint"
refresh_nodes

state=$(admin_state)
if [[ -n $state && $state != Decommissioned ]]; then
    echo "waiting until the blocks of $HEARSAY_MEMBER_HOST are copied. If that exceeds --timeout, repeat the command." \
        "A file that wants more than ${#DATANODE_ENDPOINTS[@]} replicas may hold it up for good: grow the service," \
        "or lower them with \`hdfs dfs -setrep\`"
fi
while [[ -n $state && $state != Decommissioned ]]; do
    sleep 1
    state=$(admin_state)
done

[ -z "$HEARSAY_FORCE" ] || exit 0

# The other replicas may be on a datanode that has just died.
require_other_datanodes "$leaving"

if [ -n "$state" ]; then
    echo "$HEARSAY_MEMBER_HOST is decommissioned"
else
    require_no_safe_mode
    missing=$(namenode_figures | jmx_attribute MissingBlocks)
    [ "$missing" = 0 ] || fail "$missing blocks are missing, and the dead datanode on $HEARSAY_MEMBER_HOST may have" \
        'them: start it, or accept the loss with --force'
fi

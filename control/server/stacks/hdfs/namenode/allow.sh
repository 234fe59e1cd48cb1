#!/bin/bash
# Refuses a `shrink` whose copying could never end. The namenode waits until each block has as many replicas as its file
# wants, or as its own default.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/hdfs.sh"

remaining=${#DATANODE_ENDPOINTS[@]}
[[ $HEARSAY_OPERATION = shrink && $HEARSAY_LEAVING == */datanode* && $remaining -lt $WANTED_REPLICATION ]] || exit 0

# Nothing waits for a leaving datanode that is dead or decommissioned.
serving=$(live_datanodes | awk '!/"adminState":"Decommissioned"/ { print $1 }')
[ -n "$serving" ] || exit 0
grep -qvxF -f <(printf '%s\n' "${DATANODE_ENDPOINTS[@]}" | tr -d '[]') <<<"$serving" || exit 0

# If the list takes too long, leave.sh still waits no longer than --timeout.
file=$(find_file 120 $((remaining + 1)) 32767) || exit 0
[ -z "$file" ] || fail "the copying could never end: run \`hdfs dfs -setrep $remaining /\` first, or add a datanode." \
    "Files such as $file want more replicas"

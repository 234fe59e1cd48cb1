# shellcheck shell=bash
# Maintains the file that dfs.hosts.exclude names. The namenode decommissions the datanodes in it.
#
# A datanode stays in the file after it has left. Otherwise the namenode would count its replicas again until it takes
# it for dead. It is taken out only when it is a member again, or still is one after an unfinished decommissioning.

EXCLUDE_FILE=$HEARSAY_ROOT/exclude

# Creates the file or takes the members out of it, and adds a datanode: update_exclude_file [ADDRESS:PORT]
update_exclude_file() {
    touch "$EXCLUDE_FILE"
    {
        grep -vxF -f <(printf '%s\n' "${DATANODE_ENDPOINTS[@]}") "$EXCLUDE_FILE" || [ $? = 1 ]
        [ $# = 0 ] || echo "$1"
    } | sort -u >"$EXCLUDE_FILE.new"
    mv "$EXCLUDE_FILE.new" "$EXCLUDE_FILE"
}

# Makes the running namenode read the file.
refresh_nodes() {
    hadoop_tool 120 hdfs dfsadmin -refreshNodes
}

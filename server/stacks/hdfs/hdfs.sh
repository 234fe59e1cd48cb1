# shellcheck shell=bash
# Questions to the daemons of HDFS. Each function exits if its daemon does not respond.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/hadoop.sh"

# Prints an attribute of a bean of the namenode: ask_namenode BEAN ATTRIBUTE
ask_namenode() {
    jmx 'the namenode' "${NAMENODE[@]}" "service=NameNode,name=$1" "$2"
}

# Prints the state of a datanode's connection to the namenode, as JSON: datanode_connection ADDRESS PORT
datanode_connection() {
    jmx 'the datanode' "$1" "$2" service=DataNode,name=DataNodeInfo BPServiceActorInfo | sed 's/\\//g'
}

# Prints a line for each datanode that the namenode calls live: its name, a space, and its details as JSON.
live_datanodes() {
    ask_namenode NameNodeInfo LiveNodes | sed 's/\\//g' | { grep -o '"[^"]*":{[^}]*}' || true; } |
        sed 's/^"\([^"]*\)":/\1 /'
}

# Fails while the namenode is in the safe mode with which it starts, so that an operation waits until HDFS accepts
# writes. Only a person ends a safe mode that a person or a full disk has caused: require_end_of_startup SAFE_MODE
require_end_of_startup() {
    [[ -n $1 && $1 != *manually* && $1 != *'Resources are low'* ]] || return 0

    fail "the namenode is still in safe mode. Start all datanodes, or allow more time with --ready: $1"
}

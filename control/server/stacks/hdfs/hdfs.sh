# shellcheck shell=bash
# Questions to the daemons of HDFS. Each function exits if its daemon does not respond.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/hadoop.sh"

# Datanodes send a heartbeat every 3 s.
SILENCE_MAX=6

# Prints an attribute of a bean of the namenode: ask_namenode BEAN ATTRIBUTE
ask_namenode() {
    jmx 'the namenode' "${NAMENODE[@]}" "service=NameNode,name=$1" "$2"
}

# Prints the namenode's figures about its blocks, its datanodes and its edit log, for jmx_attribute.
namenode_figures() {
    http_get 'the namenode' "${NAMENODE[@]}" '/jmx?qry=Hadoop:service=NameNode,name=FSNamesystem'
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

# Fails unless all datanodes but one are really there. The namenode counts the replicas of a dead datanode for more than
# ten minutes: require_other_datanodes NAME
require_other_datanodes() {
    local datanodes name details silence http_address connection
    datanodes=$(live_datanodes)
    [ -n "$datanodes" ] || fail 'the namenode lists no live datanode'

    while read -r name details; do
        [ "$name" != "$1" ] || continue
        [ "$(json_value adminState <<<"$details")" != Decommissioned ] || continue

        silence=$(json_value lastContact <<<"$details")
        [ "$silence" -le "$SILENCE_MAX" ] || fail "the datanode $name has been silent for $silence s"

        # That leaves the first seconds after a death. The name has the address at which the datanode listens.
        http_address=$(json_value infoAddr <<<"$details")
        connection=$(datanode_connection "${name%:*}" "${http_address##*:}")
        [[ $connection == *RUNNING* ]] || fail "the datanode $name is not registered with the namenode"
    done <<<"$datanodes"
}

# Prints the path of a file with blocks that wants MIN to MAX replicas, if there is one. Fails if it cannot list all
# files in time: find_file SECONDS MIN MAX
find_file() {
    local line status=0

    # The columns are the mode, the replicas, the owner, the group, the size, the date, the time and the path.
    line=$(hadoop_tool "$1" hdfs dfs -ls -R / |
        awk -v min="$2" -v max="$3" '/^-/ && $2 >= min && $2 <= max && $5 > 0 { print; exit }') || status=$?

    [ -n "$line" ] || return "$status"
    echo "/${line#* /}"
}

# Prints why files could not be read while a datanode restarts, if any were written with one replica. A block of such a
# file lacks no replica, so the namenode does not count it as endangered: describe_single_replicas FIGURES
describe_single_replicas() {
    local file
    [ "$(jmx_attribute BlocksTotal <<<"$1")" != 0 ] || return 0

    if ! file=$(find_file 40 1 1 2>/dev/null); then
        echo 'files have been written with one replica, and could not be read meanwhile'
    elif [ -n "$file" ]; then
        echo "files such as $file have one replica, and could not be read meanwhile: run \`hdfs dfs -setrep 2 /\`"
    fi
}

require_no_safe_mode() {
    local safe_mode
    safe_mode=$(ask_namenode NameNodeInfo Safemode)
    [ -z "$safe_mode" ] || fail 'the namenode is in safe mode'
}

# Fails while the namenode is in the safe mode with which it starts, so that an operation waits until HDFS accepts
# writes. Only a person ends a safe mode that a person or a full disk has caused: require_end_of_startup SAFE_MODE
require_end_of_startup() {
    # These blocks are all that is left of later files, and the lost storage might still turn up. So a person decides.
    [[ $1 != *'generation stamps in future'* ]] ||
        fail 'files can be read, but not written, since the datanodes have blocks that are newer than the checkpoint.' \
            "To delete these blocks, run \`hdfs dfsadmin -safemode forceExit\`"

    [[ -n $1 && $1 != *manually* && $1 != *'Resources are low'* ]] || return 0

    fail 'the namenode is still in safe mode. Start all datanodes, or allow more time with --ready. If blocks are' \
        "lost for good, run \`hdfs dfsadmin -safemode leave\`: $1"
}

# shellcheck shell=bash disable=SC2154
# The work of both roles.
home=$(find_home bin/kafka-server-start.sh)
export LOG_DIR=$HEARSAY_ROOT/logs
# shellcheck source=/dev/null
. "$HEARSAY_STACK/protocol.sh"

# A broker takes each folder beside its data for a partition, so the data has a subfolder. That of a member which
# version 1 formatted stays at the top. Version 1 finds no meta.properties there for the others, and does not start.
data=$HEARSAY_STORAGE/kafka
[ ! -e "$HEARSAY_STORAGE/meta.properties" ] || data=$HEARSAY_STORAGE

install() {
    need_java
    need_user
    local version
    version=$(java -version 2>&1 | sed -n 's/.* version "\([0-9]*\).*/\1/p')
    [ "${version:-0}" -ge 17 ] || fail "Kafka 4 needs Java 17 or later, and this host has ${version:-another one}"
    check_heap java "$HEAP"
}

configure() {
    { cat "$HEARSAY_CONFIG/server.properties" && echo "log.dirs=$data"; } >"$HEARSAY_ROOT/server.properties"
}

init() {
    configure
    "$home/bin/kafka-storage.sh" format --cluster-id "$CLUSTER_ID" --config "$HEARSAY_ROOT/server.properties"
}

run() {
    [ -e "$data/meta.properties" ] || fail "$data has no meta.properties: restore the storage," \
        "or empty it and run \`hearsay service start $HEARSAY_SERVICE --force\`"
    [ ! -e "$data/kafka/meta.properties" ] || fail "both $data and its folder kafka have data: move one set away"
    configure
    KAFKA_HEAP_OPTS="-Xms$HEAP -Xmx$HEAP" exec "$home/bin/kafka-server-start.sh" "$HEARSAY_ROOT/server.properties"
}

# Prints how many members of a role have lost their storage: count_emptied ROLE
count_emptied() {
    tr ' ' '\n' <<<"${HEARSAY_EMPTY:-}" | grep -c "/$1$" || true
}

# Runs one of Kafka's tools, and sets `output`. Exits if it fails, with 124 after its time: tool SECONDS topics --list
tool() {
    local status=0
    output=$(KAFKA_JVM_PERFORMANCE_OPTS=-XX:TieredStopAtLevel=1 timeout "$1" "$home/bin/kafka-$2.sh" "${@:3}") ||
        status=$?
    [ "$status" != 124 ] || timed_out "kafka-$2.sh did not finish within $1 s"
    [ "$status" = 0 ] || fail "kafka-$2.sh exited with code $status${output:+: ${output%%$'\n'*}}"
}

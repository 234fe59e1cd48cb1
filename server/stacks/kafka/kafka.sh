# shellcheck shell=bash
# The work of both roles.
home=$(find_home bin/kafka-server-start.sh)
export LOG_DIR=$HEARSAY_ROOT/logs

install() {
    need_java
    need_user
    local version
    version=$(java -version 2>&1 | sed -n 's/.* version "\([0-9]*\).*/\1/p')
    [ "${version:-0}" -ge 17 ] || fail "Kafka 4 needs Java 17 or later, and this host has ${version:-another one}"
}

configure() {
    { cat "$HEARSAY_CONFIG/server.properties" && echo "log.dirs=$HEARSAY_STORAGE"; } >"$HEARSAY_ROOT/server.properties"
}

init() {
    configure
    "$home/bin/kafka-storage.sh" format --cluster-id "$CLUSTER_ID" --config "$HEARSAY_ROOT/server.properties"
}

run() {
    configure
    KAFKA_HEAP_OPTS="-Xms$HEAP -Xmx$HEAP" exec "$home/bin/kafka-server-start.sh" "$HEARSAY_ROOT/server.properties"
}

# Runs one of Kafka's tools: tool topics --list
tool() { KAFKA_JVM_PERFORMANCE_OPTS=-XX:TieredStopAtLevel=1 "$home/bin/kafka-$1.sh" "${@:2}"; }

# Prints the id, lag, time of the last fetch in milliseconds, and status of each controller and broker.
replication() {
    tool metadata-quorum "$@" describe --replication |
        awk 'NR == 1 { for (i = 1; i <= NF; i++) at[$i] = i; next }
             { print $at["NodeId"], $at["Lag"], $at["LastFetchTimestamp"], $at["Status"] }'
}

# Keeps the lines of the nodes that have fetched within five seconds of the latest one.
current() { sort -k3,3nr | awk 'NR == 1 { latest = $3 } $3 >= latest - 5000 && $2 < 1000'; }

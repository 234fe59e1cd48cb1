# shellcheck shell=bash disable=SC2154
# Reads where the partitions are, and plans more replicas for them.

# Sets `live` to the ids of the brokers that are not fenced, with commas between them: find_live_brokers HOST PORT
find_live_brokers() {
    local response
    response=$(list_brokers "$1" "$2") && grep -qxF "cluster $CLUSTER_ID" <<<"$response" || return
    live=$(awk '$1 == "broker" { print $2 }' <<<"$response" | sort -n | paste -sd ,)
}

# Prints a line "TOPIC NUMBER LEADER REPLICAS MINIMUM" for each partition. REPLICAS has commas, and includes those that
# a reassignment is adding. LEADER may be "none": list_replicas ENDPOINT
list_replicas() {
    local output
    tool 60 topics --bootstrap-server "$1" --describe
    awk -f "$HEARSAY_STACK/broker/partitions.awk" <<<"$output" ||
        fail 'kafka-topics.sh did not describe all partitions'
}

# Reads lines of list_replicas, and prints a plan for kafka-reassign-partitions.sh that gives each partition FACTOR
# replicas. It only adds replicas, so no leader changes. It prints nothing if none can be added: plan_replicas FACTOR
plan_replicas() {
    awk -v factor="$1" -v live="$live" '
        BEGIN { brokers = split(live, broker, ",") }
        {
            replicas = $4
            count = split(replicas, list, ",")

            # The tool refuses a plan that names a broker which is down.
            for (i = 1; i <= count; i++) if (!index("," live ",", "," list[i] ",")) next

            # Each partition begins with another broker, which spreads the new replicas.
            for (i = 0; i < brokers && count < factor; i++) {
                id = broker[(NR + i) % brokers + 1]
                if (!index("," replicas ",", "," id ",")) { replicas = replicas "," id; count++ }
            }
            if (replicas == $4) next

            printf "%s\n", (planned++ ? "," : "{\"version\":1,\"partitions\":[")
            printf "{\"topic\":\"%s\",\"partition\":%d,\"replicas\":[%s]}", $1, $2, replicas
        }
        END { if (planned) print "\n]}" }'
}

# Reads lines of list_replicas, and names the first few of their topics.
name_topics() {
    awk '!seen[$1]++ && ++topics <= 5 { names = names (topics > 1 ? ", " : "") $1 }
        END { print names (topics > 5 ? " and " topics - 5 " more" : "") }'
}

# Prints the number of replicas that new topics get.
rendered_factor() {
    sed -n 's/^default\.replication\.factor=//p' "$HEARSAY_CONFIG/server.properties" | tail -n 1
}

# shellcheck shell=bash
# Requests in Kafka's protocol, which cost far less than the JVM of a tool. protocol.awk describes what they print.
# Each returns 1 if the response is not understood, 7 if there is no connection, and 124 if no response comes in time.

# Prints a number as escapes for printf: int32 NUMBER
int32() { printf '\\x%02x' $(($1 >> 24 & 255)) $(($1 >> 16 & 255)) $(($1 >> 8 & 255)) $(($1 & 255)); }

# Sends a request, and decodes the response. KEY has the API's key and version: call HOST PORT DECODER KEY BODY
call() {
    local request bytes
    request="$4$(int32 1)\x00\x07hearsay$5"
    request=$(int32 "$(printf %b "$request" | wc -c)")$request
    # shellcheck disable=SC2016
    bytes=$(printf %b "$request" | timeout 8 bash -c '
        exec 3<>"/dev/tcp/$1/$2" || exit 7
        cat >&3
        size=$(dd bs=1 count=4 <&3 | od -An -tx1 | tr -d " ")
        [[ $size == 00?????? ]] && head -c $((16#$size)) <&3 | od -An -v -tu1' _ "$1" "$2" 2>/dev/null) ||
        case $? in 7) return 7 ;; 124) return 124 ;; *) return 1 ;; esac
    awk -v decoder="$3" -v id="$ID" -f "$HEARSAY_STACK/protocol.awk" <<<"$bytes" || return 1
}

# Metadata v2, for no topic or for all: list_brokers HOST PORT
list_brokers() { call "$1" "$2" metadata '\x00\x03\x00\x02' "$(int32 0)"; }
list_partitions() { call "$1" "$2" metadata '\x00\x03\x00\x02' "$(int32 -1)"; }

# DescribeConfigs v1, for min.insync.replicas of topics: list_minimums HOST PORT TOPIC...
list_minimums() {
    local topic topics
    topics=$(for topic in "${@:3}"; do
        printf '\\x02\\x00\\x%02x%s%s' "${#topic}" "$topic" '\x00\x00\x00\x01\x00\x13min.insync.replicas'
    done)
    call "$1" "$2" configs '\x00\x20\x00\x01' "$(int32 $(($# - 2)))$topics\x00"
}

# DescribeConfigs v1 with synonyms, for a broker's own min.insync.replicas: broker_minimum HOST PORT BROKER_ID
broker_minimum() {
    local broker
    broker=$(printf '\\x04\\x00\\x%02x%s' "${#3}" "$3")
    call "$1" "$2" broker_config '\x00\x20\x00\x01' "$(int32 1)$broker$(int32 1)\x00\x13min.insync.replicas\x01"
}

# DescribeCluster v1, for controllers. In this request and the next, the header ends with an empty list of tags.
describe_cluster() { call "$1" "$2" cluster '\x00\x3c\x00\x01' '\x00\x00\x02\x00'; }

# DescribeQuorum v2, for partition 0 of the metadata log.
describe_quorum() {
    call "$1" "$2" quorum '\x00\x37\x00\x02' "\x00\x02\x13__cluster_metadata\x02$(int32 0)\x00\x00\x00"
}

# Sends a request to this member, and sets `response`. Returns 1 if that is not understood, and exits unless it is from
# a member of this cluster that has started: ask_member list_brokers
ask_member() {
    response=$("$1" "$ADDRESS" "$PORT") || case $? in
    7) fail "cannot connect to $ENDPOINT" ;;
    124) timed_out "no response from $ENDPOINT in time" ;;
    *) return 1 ;;
    esac
    [ "$response" != starting ] || fail 'not part of a quorum since its start'
    grep -qxF "cluster $CLUSTER_ID" <<<"$response" || fail "$ENDPOINT belongs to another Kafka cluster"
}

# shellcheck shell=bash disable=SC2153,SC2154
# What a controller learns about its quorum.
#
# A new cluster takes its voters from the files. `kafka-features.sh upgrade` can set kraft.version=1, which is final.
# From then on the metadata log has the voters, each with its address and the id of its storage directory.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/lib.sh" && . "$HEARSAY_CONFIG/env" && . "$HEARSAY_STACK/kafka.sh"

# The directory id of a voter that comes from the files.
NO_DIRECTORY=AAAAAAAAAAAAAAAAAAAAAA

# The port that the metadata log has for this controller. A stopped service cannot be asked for it.
STORED_PORT_FILE=$data/hearsay-voter-port

# Sets `replicas` to the lines "ID STATUS LAG TIME_OF_LAST_FETCH DIRECTORY_ID" of all voters and observers. Only the
# leader knows them, and it still lists the fetches of a process that has just ended. But a new process names the leader
# only after it has caught up itself.
describe_replicas() {
    local host port status=0
    replicas=

    if ask_member describe_cluster; then
        read -r _ _ host port < <(grep '^leader ' <<<"$response") || return 0
        replicas=$(describe_quorum "$host" "$port") || status=$?
    else
        status=1
    fi

    if [ "$status" = 1 ]; then
        tool 20 metadata-quorum --bootstrap-controller "$ENDPOINT" describe --replication
        replicas=$(awk '$1 == "NodeId" { for (i = 1; i <= NF; i++) at[$i] = i; columns = NF }
            columns && NF == columns && $at["Status"] ~ /^(Leader|Follower|Observer)$/ {
                print $1, tolower($at["Status"]), $at["Lag"], $at["LastFetchTimestamp"], $at["DirectoryId"]
            }' <<<"$output")
    fi
}

# Prints the id and the status of each voter that keeps up: its lag is small, and it has fetched within five seconds of
# the latest one.
voters_that_keep_up() {
    awk '$2 != "observer"' <<<"$replicas" | sort -k4,4nr |
        awk 'NR == 1 { latest = $4 } $4 > 0 && $4 >= latest - 5000 && $3 < 1000 { print $1, $2 }'
}

# Prints the directory id with which this controller is a voter, if it is one.
voter_directory() {
    awk -v id="$ID" '$1 == id && $2 != "observer" { print $5 }' <<<"$replicas"
}

# Fails with the repair if this controller only observes, which follows when its storage was emptied.
refuse_observer() {
    local own former
    own=$(sed -n 's/^directory\.id=//p' "$data/meta.properties" 2>/dev/null) || return 0
    former=$(voter_directory)

    [[ $former != "$own" && $former != "$NO_DIRECTORY" ]] || return 0
    grep -q "^$ID observer .* $own$" <<<"$replicas" || return 0

    fail "only an observer. Run kafka-metadata-quorum.sh --bootstrap-server BROKER with" \
        "${former:+remove-controller -i $ID -d $former, then here with }--command-config" \
        "$HEARSAY_ROOT/server.properties add-controller"
}

# Notes this controller's port once the metadata log has it.
note_stored_port() {
    local directory
    directory=$(voter_directory)

    if [[ -n $directory && $directory != "$NO_DIRECTORY" && ! -s $STORED_PORT_FILE ]]; then
        echo "$PORT" >"$STORED_PORT_FILE"
    fi
}

# Prints the port that the metadata log has for this controller, if it has one.
stored_port() {
    if [ -s "$STORED_PORT_FILE" ]; then
        cat "$STORED_PORT_FILE"
    elif grep -qsE '"data_version" *: *[1-9]' "$data/__cluster_metadata-0/quorum-state"; then
        # No check has noted it, but an election since the upgrade has left this file in its newer format.
        sed -n 's/^listeners=.*://p' "$HEARSAY_ROOT/server.properties" 2>/dev/null || true
    fi
}

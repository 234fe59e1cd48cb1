# shellcheck shell=bash disable=SC2153,SC2154
# Keeps a broker that has lost its storage from erasing the other replicas.
#
# A partition without a leader waits for the broker that had it last, and Kafka elects that one even if it returns
# empty. The other replicas then cut their logs to its length. So each partition gets a leader with data before an
# emptied broker starts, with an election that Kafka calls unclean.

# Sets `emptied` to the ids of the emptied brokers, between commas, and `survivors` to "ADDRESS PORT" of the others.
sort_brokers() {
    local members member host role id offset address
    read -ra members <<<"$HEARSAY_MEMBERS"
    emptied=, survivors=()

    for member in "${members[@]}"; do
        IFS=/ read -r host role id offset address <<<"$member"
        [ "$role" = broker ] || continue

        if [[ " $HEARSAY_EMPTY " == *" $host/broker "* ]]; then
            emptied+=$id,
        else
            survivors+=("$address $((FIRST_PORT + offset))")
        fi
    done
}

# Sets `endpoint` to a broker with data that responds, and `live` to the brokers that it lists.
find_survivor() {
    local survivor address port

    for survivor in "${survivors[@]}"; do
        read -r address port <<<"$survivor"
        if find_live_brokers "$address" "$port"; then
            [[ $address != *:* ]] || address=[$address]
            endpoint=$address:$port
            return
        fi
    done
    fail 'no broker with data responds, and this empty one could erase their replicas: start them first'
}

# Waits until the sessions of the emptied brokers have expired, which takes about 9 s. They lead until then.
await_fencing() {
    local id

    for _ in {1..60}; do
        find_survivor
        for id in ${emptied//,/ }; do
            if [[ ,$live, == *,$id,* ]]; then
                sleep 1
                continue 2
            fi
        done
        return
    done
    fail "Kafka still lists the emptied broker $id as live: stop it, and repeat the command"
}

# Prints this broker's partitions that lack a leader with data. Each line of list_replicas gets a verdict at its end:
#   waits   a broker that may have data is down
#   lost    all replicas were emptied
#   one     one replica is left
#   many    several are left, and Kafka would take the first, whether it has the most messages or not
judge_partitions() {
    list_replicas "$endpoint" | awk -v id="$ID" -v live=",$live," -v emptied="$emptied" '
        index("," $4 ",", "," id ",") && !index(live, "," $3 ",") {
            left = down = 0
            for (i = split($4, list, ","); i > 0; i--) {
                if (index(live, "," list[i] ",")) left++
                else if (!index(emptied, "," list[i] ",")) down++
            }
            print $0, (down ? "waits" : left == 0 ? "lost" : left == 1 ? "one" : "many")
        }'
}

# Prints the lines of `partitions` that have one of some verdicts: with_verdict 'one|many'
with_verdict() {
    grep -E " ($1)$" <<<"$partitions"
}

# Has Kafka elect a running replica for each of some partitions: elect LINES
elect() {
    local file=$HEARSAY_ROOT/election.json
    awk '{ printf "%s{\"topic\":\"%s\",\"partition\":%d}", (NR > 1 ? "," : "{\"partitions\":["), $1, $2 }
        END { print "]}" }' <<<"$1" >"$file"

    tool 60 leader-election --bootstrap-server "$endpoint" --election-type unclean --path-to-json-file "$file"
    echo "the surviving replicas lead $(name_topics <<<"$1"). Messages that only emptied brokers had are lost"
}

# Gives each partition of this broker a leader with data, or fails.
let_survivors_lead() {
    local partitions found
    sort_brokers
    [ "${#survivors[@]}" -gt 0 ] || return 0

    await_fencing
    partitions=$(judge_partitions)

    if found=$(with_verdict waits); then
        fail "this empty broker could erase the replicas of $(name_topics <<<"$found") on a broker that is down:" \
            'start that one first'
    fi
    if found=$(with_verdict lost); then
        require_accept_loss "partitions of $(name_topics <<<"$found") have lost all their replicas, and would be empty"
    fi
    if found=$(with_verdict many); then
        require_accept_loss "no surviving replica of $(name_topics <<<"$found") is known to have all messages"
    fi

    found=$(with_verdict 'one|many') || return 0
    elect "$found"

    for _ in {1..5}; do
        partitions=$(judge_partitions)
        found=$(with_verdict 'waits|one|many') || return 0
        sleep 1
    done
    fail "partitions of $(name_topics <<<"$found") have no leader after an election: repeat the command"
}

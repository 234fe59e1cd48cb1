# shellcheck shell=bash
# What stacks.sh, systemd.sh and maintenance.sh share, for services on the hosts h1, h2 and h3.

# A script may have read cluster.sh already, through another helper.
# shellcheck source=checks/lib/cluster.sh
[ "$(type -t start_server)" = function ] || . "$(dirname "${BASH_SOURCE[0]}")/../lib/cluster.sh"

# Prints something of a service's status: status SERVICE FILTER
status() { { hearsay service status "$1" --json 2>/dev/null || true; } | jq -r "$2"; }
details() { status "$1" '[.members[] | "\(.state) \(.detail)"] | sort | join(", ")'; }
quorum='healthy follower, healthy follower, healthy leader'

# Prints ADDRESS:PORT of each member, in their order: endpoints SERVICE FIRST_PORT
endpoints() { status "$1" '.members[].address' | awk -v port="$2" '{ print $0 ":" port + seen[$0]++ }'; }

# Runs an operation that must end in a state: operate STATE ARGUMENT...
operate() {
    hearsay service "${@:2}" --ready 3m >operation.log 2>&1 || [ "$1" != SUCCESSFUL ] || fail "${*:2}"
    grep -q "^[a-z]* [a-z]* $1 (job" operation.log || fail "${*:2} did not end as $1"
}

# The processes of the running clients, by their kind.
declare -A writers=()

# Starts a client that writes until `stop_writing`: start_writing zookeeper|redis|postgres ARGUMENT_OF_WRITER...
start_writing() {
    [ -d python ] || unpack python python3-kazoo python3-six
    rm -f stop "writer-$1.log"
    PYTHONPATH=$repository/checks:python/usr/lib/python3/dist-packages "${inside[@]}" python3 -B \
        "$repository/checks/services/writer.py" --until stop "$@" >"writer-$1.log" 2>&1 &
    writers[$1]=$!
    await writing head -n 1 "writer-$1.log"
}

# Ends all clients, and prints the verdict of each.
stop_writing() {
    local kind
    touch stop
    for kind in "${!writers[@]}"; do
        wait "${writers[$kind]}" || fail "the client of $kind has lost writes"
        echo "$kind: $(tail -n 1 "writer-$kind.log")"
    done
    writers=()
}

# The service zk exists, and its first member has the client port 12181.
zookeeper_under_load() {
    local servers
    is "$quorum" details zk
    mapfile -t servers < <(endpoints zk 12181)
    start_writing zookeeper "${servers[@]}"
    operate SUCCESSFUL set zk tick_time=1000 --soak 2s
    operate FAILED set zk heap=wrong
    operate ROLLED_BACK set zk bind=192.0.2.1
    # ZooKeeper starts with this one, but cannot join its quorum.
    hearsay service set zk election_port=4888 --ready 15s >operation.log 2>&1 && fail 'a bad setting was accepted'
    await ROLLED_BACK status zk .operation.state
    stop_writing
    await "$quorum" details zk
    is '2 2 2 2' status zk '[.settings_version, .members[].settings_version] | join(" ")'
}

# The service cache exists, with the port 16379 for its primary.
redis_under_load() {
    local roles='healthy primary of 2, healthy replica, healthy replica' servers
    await "$roles" details cache
    mapfile -t servers < <(endpoints cache 16379)
    start_writing redis "${servers[@]}"
    operate SUCCESSFUL set cache maxmemory=100mb --soak 1s
    operate FAILED set cache maxmemory_policy=wrong
    operate ROLLED_BACK set cache conf.loadmodule=/missing.so
    stop_writing
    await "$roles" details cache
}

# shellcheck shell=bash
# Keeps new containers away from a node manager that waits to stop, by setting its capacity to nothing. Those that run
# are left alone. The capacity returns when the node manager registers after its restart.
#
# An operation that gives up runs resume.sh, but an update does not, and either may be killed. So a drain is a lease,
# which safe.sh renews at each question, and which check.sh ends once it has expired.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/hadoop.sh"

LEASE_FILE=$HEARSAY_ROOT/draining
LEASE_SECONDS=10

# Prints the id of this node, which may have its host name instead of its address.
node_id() {
    http_get 'the node manager' "${WEB[@]}" /ws/v1/node/info | json_value id
}

# Prints the resource manager's page about a node: node_page ID
node_page() {
    http_get 'the resource manager' "${MANAGER[@]}" "/ws/v1/cluster/nodes/$1"
}

# Succeeds if the resource manager may place containers on a node: has_capacity NODE_PAGE
has_capacity() {
    [[ $1 =~ \"totalResource\":\{\"memory\":[1-9] ]]
}

# Tells the resource manager what a node has to offer: set_capacity ID MEGABYTES CORES
set_capacity() {
    local output
    output=$(hadoop_tool 20 yarn rmadmin -updateNodeResource "$@") ||
        fail "\`yarn rmadmin -updateNodeResource $*\` failed: $(grep -v ' INFO ' <<<"$output" | head -n 1)"
}

# Drains this node, or fails with the reason why not: drain ID
drain() {
    local node metrics

    # Just after a restart of the resource manager, the node has not registered yet.
    node=$(node_page "$1") || exit

    # Applications would wait for containers for ever, and so would their masters on this node.
    metrics=$(http_get 'the resource manager' "${MANAGER[@]}" /ws/v1/cluster/metrics) || exit
    [ "$(json_value activeNodes <<<"$metrics")" != 1 ] || fail 'no other node could take new ones'

    if has_capacity "$node"; then
        touch "$LEASE_FILE"
        set_capacity "$1" 0 0
    fi

    # A capacity that a person has taken away has no lease, and gets none.
    touch -c "$LEASE_FILE"
}

# Ends a drain that nothing has renewed: end_expired_drain ID NODE_PAGE
end_expired_drain() {
    [ -e "$LEASE_FILE" ] || return 0
    [ $(($(date +%s) - $(stat -c %Y "$LEASE_FILE"))) -ge "$LEASE_SECONDS" ] || return 0

    has_capacity "$2" || set_capacity "$1" "${CAPACITY[@]}"
    rm -f "$LEASE_FILE"
}

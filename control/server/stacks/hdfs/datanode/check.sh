#!/bin/bash
# Healthy: it is registered, and the namenode has responded within 30 s, after which it calls a datanode stale.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/hdfs.sh"

connection=$(datanode_connection "${DATANODE[@]}")
[[ $connection == *RUNNING* ]] || fail 'not registered with the namenode'

# The state stays RUNNING without a namenode, and LastHeartbeat counts the attempts too.
silence=$(json_value LastHeartbeatResponseTime <<<"$connection")
if [ -z "$silence" ]; then
    # Older releases lack that age, so the namenode is asked.
    silence=$(live_datanodes | awk -v name="$DATANODE_NAME" '$1 == name' | json_value lastContact)
    [ -n "$silence" ] || fail 'the namenode does not list it as live'
fi
[ "$silence" -le 30 ] || fail "no contact with the namenode for $silence s"

# A change must not fail here: it would take this datanode for unhealthy, and stop it without asking safe.sh.
case ${HEARSAY_OPERATION:-} in
add | start)
    safe_mode=$(ask_namenode NameNodeInfo Safemode)
    require_end_of_startup "$safe_mode"
    ;;
esac

echo datanode

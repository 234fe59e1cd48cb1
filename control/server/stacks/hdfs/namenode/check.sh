#!/bin/bash
# Healthy: it is active. Safe mode is only a detail, unless an operation has to wait for its end.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/hdfs.sh" && . "$HEARSAY_STACK/checkpoints.sh"

state=$(ask_namenode NameNodeStatus State)
[ "$state" = active ] || fail "not active: ${state:-starting}"

# In `add` and `start`, the datanodes that end the safe mode start only after this check. Theirs waits instead.
safe_mode=$(ask_namenode NameNodeInfo Safemode)
case ${HEARSAY_OPERATION:-} in
restart | set | revert) require_end_of_startup "$safe_mode" ;;
esac

if [ -n "$safe_mode" ]; then state='safe mode'; fi
if [ -e "$HEARSAY_STORAGE/name/previous" ]; then state+=', upgrade not finalized'; fi

figures=$(namenode_figures)
leaving=$(jmx_attribute NumDecommissioningDataNodes <<<"$figures")
if [ "${leaving:-0}" != 0 ]; then state+=", $leaving decommissioning"; fi

if is_checkpoint_overdue "$figures" || is_edit_log_long "$figures"; then
    remedy="run \`hearsay service grow $HEARSAY_SERVICE --role secondarynamenode=HOST\`"
    if [ -n "$SECONDARY_HOST" ]; then remedy="see the secondarynamenode on $SECONDARY_HOST"; fi
    state+=", warning: the edit log grows ($(describe_checkpoint "$figures")): $remedy"
fi

echo "$state"

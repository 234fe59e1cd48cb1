#!/bin/bash
# Refuses a change with which this member could not start again, and lets new members in.
# shellcheck source=control/server/stacks/postgres/trial.sh
. "$HEARSAY_STACK/trial.sh"

# A new standby copies the primary before the primary gets the new files, and the setting `hba` may turn it away.
admit_new_members() {
    local missing rules=$HEARSAY_ROOT/pg_hba.conf
    missing=$(member_rules | grep -vxFf "$rules") || return 0

    { echo "$missing" && cat "$rules"; } | write_file "$rules"
    sql 'SELECT pg_reload_conf()' &>/dev/null || true
}

if [[ -n ${HEARSAY_RESTARTS:-} && -e $DATA/global/pg_control ]]; then
    try_settings
elif [[ $HEARSAY_OPERATION =~ ^(grow|replace)$ && -n ${HEARSAY_RUNNING:-} ]]; then
    admit_new_members
fi

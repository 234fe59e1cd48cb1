#!/bin/bash
# Follows the primary of the new files. If this fails after a promotion, Hearsay sets the data aside, and init.sh makes
# a new copy.
# shellcheck source=control/server/stacks/postgres/stakes.sh
. "$HEARSAY_STACK/stakes.sh"

if [ "$HEARSAY_OPERATION" != promote ]; then
    reload_config
    # The number of standbys decides whether the primary waits for one.
    save_synchrony
    exit
fi

read_own_state
[ "${own[role]}" = standby ] || fail 'it has not stepped down, so it may have writes that the primary lacks'

# A primary that does not respond is no reason for a new copy. check.sh compares the two later.
if read_state primary "${PRIMARY[@]}"; then
    [ "${own[system]}" = "${primary[system]}" ] || fail 'the primary has another database'
    ! has_diverged "${PRIMARY[@]}" || fail 'it has writes that the primary lacks'
    ! has_other_wal "${PRIMARY[@]}" || fail 'it has another history than the primary'
    ! is_too_far_behind "${PRIMARY[@]}" || fail 'the primary no longer has the WAL that it needs'
    rm -f "$DIVERGED"
fi

reload_config

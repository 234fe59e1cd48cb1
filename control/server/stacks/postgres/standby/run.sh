#!/bin/bash
# Runs a standby. It also starts without its primary, or with a wrong one, so that it can be promoted.
# shellcheck source=control/server/stacks/postgres/replication.sh
. "$HEARSAY_STACK/replication.sh"

require_data
touch "$DATA/standby.signal"
rm -f "$HAS_STREAMED"
save_password "${POSTGRES_PASSWORD:-}"

# PostgreSQL refuses a primary with another database or another timeline, but not an older copy of its own primary.
declare -A own=(
    [system]=$(control_field 'Database system identifier')
    [timeline]=$(control_field "Min recovery ending loc's timeline")
    [replayed]=$(control_field 'Minimum recovery ending location')
)
if read_state primary "${PRIMARY[@]}" && { is_ahead_of_primary || has_other_wal "${PRIMARY[@]}"; }; then
    touch "$DIVERGED"
fi

serve

#!/bin/bash
# A user of PostgreSQL has only one password, which changes when the primary restarts with the new secrets. So instead
# of accepting two passwords, the members try both when they log in to each other.
# shellcheck source=control/server/stacks/postgres/postgres.sh
. "$HEARSAY_STACK/postgres.sh"

if [ "$HEARSAY_ROTATION" = end ]; then
    rm -f "$OTHER_PASSWORDS"
    exit
fi

# The passwords of an earlier rotation stay, since that one has not ended.
{
    cat "$OTHER_PASSWORDS" 2>/dev/null || true
    printf '%s\n' "${HEARSAY_OLD_POSTGRES_PASSWORD:-}" "${HEARSAY_NEW_POSTGRES_PASSWORD:-}"
} | sort -u | write_file "$OTHER_PASSWORDS"

#!/usr/bin/env bash
# The tests of the server on PostgreSQL.
# programs: tests
# needs: deb:initdb=postgresql
# minutes: 4
# The server is always one of this run, never one from the caller's environment.
[ "${2:-}" = inside ] || exec "$(dirname "${BASH_SOURCE[0]}")/../lib/postgres" "$0" "$1" inside
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"

run_tests control/server/ --include-ignored

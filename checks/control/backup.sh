#!/usr/bin/env bash
# Backups of a server under load, restored into SQLite and PostgreSQL.
# programs: hearsay
# needs: deb:initdb=postgresql
# minutes: 2
checks=$(dirname "${BASH_SOURCE[0]}")/..
PYTHONPATH=$checks exec "$checks/lib/postgres" python3 -B "$checks/control/under_load.py" "$@"

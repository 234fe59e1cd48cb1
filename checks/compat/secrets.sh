#!/usr/bin/env bash
# The secrets that 0.1.2 (a4a1164) stored in SQLite and PostgreSQL are encrypted by the upgrade, and still usable.
# programs: releases
# needs: deb:initdb=postgresql
# minutes: 1
checks=$(dirname "${BASH_SOURCE[0]}")/..
HEARSAY_RELEASED=$1/a4a1164/hearsay PYTHONPATH=$checks exec "$checks/lib/postgres" \
    python3 -B "$checks/compat/clear_text.py" "$1/new/hearsay"

#!/bin/sh
# Undoes install_update.sh of this release. That may have ended anywhere, or not begun, and this script may have run
# before. So it assumes nothing about the present state: it stops whatever runs, and starts the previous release.
set -eu

./webctl stop
rm -f "$HEARSAY_ROOT/greeting.conf.new"

# A first installation has no previous release. The configuration stays, in case it was edited.
if [ -n "$HEARSAY_PREVIOUS" ]; then
    "$HEARSAY_PREVIOUS/webctl" start
fi

#!/bin/sh
# Replaces the running version, if there is one, with this release. It runs once, in the release's folder.
# It may be killed at any line, so it changes nothing that rollback.sh cannot undo.
set -eu

# The configuration lives in HEARSAY_ROOT, which outlasts the releases. An existing one may have been edited.
if [ ! -e "$HEARSAY_ROOT/greeting.conf" ]; then
    cp greeting.conf "$HEARSAY_ROOT/greeting.conf.new"
    mv "$HEARSAY_ROOT/greeting.conf.new" "$HEARSAY_ROOT/greeting.conf"
fi

./webctl stop
./webctl start

#!/bin/bash
# Datanodes register by themselves. But a new one may have the address of one that was decommissioned.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/hadoop.sh" && . "$HEARSAY_STACK/namenode/exclude.sh"
update_exclude_file
refresh_nodes

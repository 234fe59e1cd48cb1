#!/bin/bash
# Installs Java, and refuses a package that cannot start on the storage, before anything stops.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/hadoop.sh" && . "$HEARSAY_STACK/namenode/layout.sh"
install_hadoop

# One that has crashed was not stopped: a change would restart it, and might have to roll back.
if is_running || [ -n "${HEARSAY_STARTED:-}" ]; then start_option running; else start_option; fi >/dev/null

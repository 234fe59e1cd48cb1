#!/bin/bash
# Installs Java, and refuses a package that cannot start on the storage, before anything stops.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/hadoop.sh" && . "$HEARSAY_STACK/namenode/layout.sh"
need_java
need_user
(use_hadoop)
# One that has crashed was not stopped: a change would restart it, and might have to roll back.
if is_running || [ -n "${HEARSAY_STARTED:-}" ]; then start_option running; else start_option; fi >/dev/null

if [[ -z $SECONDARY_HOST && ${HEARSAY_PREVIOUS_VERSION:-} != "$HEARSAY_VERSION" ]]; then
    echo "warning: nothing makes checkpoints, so the edit log grows until the namenode's next start. Give a host" \
        "that role with \`hearsay service grow $HEARSAY_SERVICE --role secondarynamenode=HOST\`"
fi

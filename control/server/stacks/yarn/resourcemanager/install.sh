#!/bin/bash
# Installs Java.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/hadoop.sh"
install_hadoop

if [[ -n ${HEARSAY_STARTED:-} && ${HEARSAY_PREVIOUS_VERSION:-} == [12] ]]; then
    echo "warning: with version $HEARSAY_PREVIOUS_VERSION of the stack, the resource manager has not saved its" \
        'applications, so those that run at its next restart are lost'
fi

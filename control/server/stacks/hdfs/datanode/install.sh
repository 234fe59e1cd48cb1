#!/bin/bash
# Installs Java.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/hadoop.sh"
install_hadoop

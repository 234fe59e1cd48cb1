#!/bin/bash
# Installs Java.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/hadoop.sh"
need_java
need_user
use_hadoop

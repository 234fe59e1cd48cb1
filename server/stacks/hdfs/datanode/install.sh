#!/bin/bash
# Installs Java.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/lib.sh" && . "$HEARSAY_CONFIG/env"
need_java
need_user
use_hadoop

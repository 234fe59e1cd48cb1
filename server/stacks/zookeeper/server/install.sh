#!/bin/bash
# Installs the package without a daemon of its own.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/lib.sh" && . "$HEARSAY_CONFIG/env"
[ -e /usr/share/java/zookeeper.jar ] || install_package zookeeper
need_java
need_user

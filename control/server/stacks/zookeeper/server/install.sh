#!/bin/bash
# Installs the package without a daemon of its own.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/lib.sh" && . "$HEARSAY_CONFIG/env" && . "$HEARSAY_STACK/zookeeper.sh"
[ -z "$HEARSAY_PACKAGE" ] || [ -z "$SOFTWARE" ] || fail 'both --package and the setting home choose a version'
[ -n "$HEARSAY_PACKAGE$SOFTWARE" ] || [ -e /usr/share/java/zookeeper.jar ] || install_package zookeeper
class_path >/dev/null
need_java
check_heap java "$HEAP"
need_user

#!/bin/bash
# Runs the namenode.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/hadoop.sh" && . "$HEARSAY_STACK/namenode/layout.sh"
. "$HEARSAY_STACK/namenode/exclude.sh"
update_exclude_file
option=''
[ "$UPGRADE_LAYOUT" = 0 ] || option=$(start_option)
use_hadoop
exec "$HADOOP_HOME/bin/hdfs" namenode ${option:+"$option"}

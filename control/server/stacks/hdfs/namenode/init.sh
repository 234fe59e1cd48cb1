#!/bin/bash
# Formats the storage.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/hadoop.sh" && . "$HEARSAY_STACK/namenode/exclude.sh"
update_exclude_file
use_hadoop
"$HADOOP_HOME/bin/hdfs" namenode -format -clusterid "$CLUSTER_ID" -nonInteractive

#!/bin/bash
# Runs the datanode.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/hadoop.sh"
use_hadoop
exec "$HADOOP_HOME/bin/hdfs" datanode

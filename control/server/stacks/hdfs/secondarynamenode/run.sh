#!/bin/bash
# Runs the secondary namenode, which merges the namenode's edit log into checkpoints.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/hadoop.sh"
use_hadoop
touch "$HEARSAY_ROOT/started"
exec "$HADOOP_HOME/bin/hdfs" secondarynamenode

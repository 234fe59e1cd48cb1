#!/bin/bash
# Runs the datanode.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/lib.sh" && . "$HEARSAY_CONFIG/env"
use_hadoop
exec "$HADOOP_HOME/bin/hdfs" datanode

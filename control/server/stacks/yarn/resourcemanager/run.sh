#!/bin/bash
# Runs the resourcemanager.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/hadoop.sh"
use_hadoop
exec "$HADOOP_HOME/bin/yarn" resourcemanager

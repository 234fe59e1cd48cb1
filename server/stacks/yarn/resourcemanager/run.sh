#!/bin/bash
# Runs the resourcemanager.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/lib.sh" && . "$HEARSAY_CONFIG/env"
use_hadoop
exec "$HADOOP_HOME/bin/yarn" resourcemanager

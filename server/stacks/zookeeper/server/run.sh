#!/bin/bash
# Runs the server.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/lib.sh" && . "$HEARSAY_CONFIG/env"
echo "$ID" >"$HEARSAY_STORAGE/myid"
{ cat "$HEARSAY_CONFIG/zoo.cfg" && echo "dataDir=$HEARSAY_STORAGE"; } >"$HEARSAY_ROOT/zoo.cfg"
exec java "-Xmx$HEAP" -XX:+ExitOnOutOfMemoryError -cp /usr/share/java/zookeeper.jar:/usr/share/java/slf4j-simple.jar \
    org.apache.zookeeper.server.quorum.QuorumPeerMain "$HEARSAY_ROOT/zoo.cfg"

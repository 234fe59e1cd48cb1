#!/bin/bash
# Runs the server.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/lib.sh" && . "$HEARSAY_CONFIG/env" && . "$HEARSAY_STACK/zookeeper.sh"
echo "$ID" >"$HEARSAY_STORAGE/myid"
if ! members=$(saved_members); then
    members=
    rm -f "$CONFIG".dynamic*
fi
# It may have missed a change, or have lost its files.
if rendered '[0-9]*' | ids | grep -vxFf <(ids <<<"$members") >/dev/null; then
    members=$(members_of_others) || members=$(saved_members) || members=$(rendered '[0-9]*')
fi
configure "$members"
read -ra options <<<"$JAVA_OPTIONS"
exec java "-Xmx$HEAP" -XX:+ExitOnOutOfMemoryError "${options[@]}" -cp "$(class_path)" \
    org.apache.zookeeper.server.quorum.QuorumPeerMain "$CONFIG"

#!/bin/bash
# Safe: the other servers form a quorum.
# shellcheck source=/dev/null disable=SC2153
. "$HEARSAY_STACK/lib.sh" && . "$HEARSAY_CONFIG/env" && . "$HEARSAY_STACK/zookeeper.sh"
# leave.sh refuses a removal that would leave no quorum. Only its files know a server that has just joined.
[[ ! ${HEARSAY_OPERATION:-} =~ ^(shrink|replace)$ ]] || exit 0
voters=$({ members_at "$ADDRESS" "$PORT" || saved_members || rendered '[0-9]*'; } | ids)
size=$(wc -l <<<"$voters")
needed=$((size / 2 + 1))
[ "$size" -gt "$needed" ] || never_safe "a quorum needs all $size servers"
# While the client port changes, the others have the old one or the new one.
# shellcheck disable=SC2016
others=$(for config in "$HEARSAY_CONFIG" "$HEARSAY_NEXT_CONFIG"; do
    bash -c '. "$1/env" && printf "%s\n" "${OTHERS[@]}"' _ "$config"
done | sort -u)
serving=$(while read -r id address port; do
    grep -qx "$id" <<<"$voters" || continue
    if serves "$id" "$address" "$port"; then echo "$id"; fi
done <<<"$others" | sort -u | wc -l)
[ "$serving" -ge "$needed" ] || fail "a quorum needs $needed servers, and $serving of the others serve requests"

#!/bin/bash
# Follows the primary of the new files. It fails if that would erase data of this member.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/lib.sh" && . "$HEARSAY_CONFIG/env" && . "$HEARSAY_STACK/redis.sh"
read_info
[ "$(field role)" = slave ] || fail 'it has not handed over, so it may have writes that the primary lacks'
[ "$(field master_host) $(field master_port)" != "${PRIMARY[*]}" ] || exit 0
# Other operations have compared the members.
if [ "$HEARSAY_OPERATION" = promote ]; then
    stream=$(field master_replid) offset=$(field master_repl_offset)
    query "${PRIMARY[@]}" || fail 'the primary does not respond'
    [[ $stream = "$(field master_replid)" && $offset -le $(field master_repl_offset) ]] ||
        [[ $stream = "$(field master_replid2)" && $offset -lt $(field second_repl_offset) ]] ||
        fail 'it may have writes that the primary lacks'
fi
send "$ADDRESS" "$PORT" <<<"REPLICAOF ${PRIMARY[*]}" | grep ^OK >/dev/null || fail 'it did not accept REPLICAOF'

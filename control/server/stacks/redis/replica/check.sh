#!/bin/bash
# Healthy: it follows the primary. It also takes over the primary's users.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/lib.sh" && . "$HEARSAY_CONFIG/env" && . "$HEARSAY_STACK/redis.sh"
read_info 'ACL LIST'
save_users || true
[ "$(field role)" = slave ] || fail 'it has become a primary'
[ "$(field master_link_status)" = up ] || fail 'no link to the primary'
[ "$(field aof_last_write_status)" = ok ] || fail 'it cannot write its append-only file'
# The link outlasts a change of the password that this member has missed.
if ! query "${PRIMARY[@]}" && was_refused; then fail 'the primary has another password: restart this member'; fi
copy_users "${PRIMARY[@]}" || true
echo replica

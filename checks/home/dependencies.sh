#!/usr/bin/env bash
# Neither experiments nor an installation of hearsay compile the home.
# reads: manifests
# minutes: 1
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"

# Prints the packages that cargo compiles with these arguments.
packages() { cargo tree --locked --edges normal,build --prefix none "$@" | cut -d' ' -f1 | sort -u; }

home=(-x -e hearsay-home -e hearsay-home-core -e rmqtt)
ours=$(packages -p hearsay-home)
[ "$(grep -c "${home[@]}" <<<"$ours")" = 3 ] || fail 'cargo tree does not show the home, its core and its broker'
others=$(packages && packages -p hearsay-cli --all-features)
! grep "${home[@]}" <<<"$others" || fail 'a default member or hearsay-cli depends on these'

core=$(packages -p hearsay-home-core)
! grep -x -e gossip-node -e libsqlite3-sys -e rmqtt -e tokio <<<"$core" || fail "the home's core depends on these"

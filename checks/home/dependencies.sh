#!/usr/bin/env bash
# Neither experiments nor an installation of hearsay compile the home.
# minutes: 1
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"

# Prints the packages that cargo compiles with these arguments.
packages() { cargo tree --locked --edges normal,build --prefix none "$@" | cut -d' ' -f1 | sort -u; }

home=(-x -e hearsay-home -e rmqtt)
ours=$(packages -p hearsay-home)
[ "$(grep -c "${home[@]}" <<<"$ours")" = 2 ] || fail 'cargo tree does not show the home and its broker'
others=$(packages && packages -p hearsay-cli --all-features)
! grep "${home[@]}" <<<"$others" || fail 'a default member or hearsay-cli depends on these'

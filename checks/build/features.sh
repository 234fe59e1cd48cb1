#!/usr/bin/env bash
# Each crate compiles without features, and with each of its features alone.
# needs: apt:jq
# reads: package:* clippy.toml */clippy.toml
# minutes: 15
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"

cargo metadata --locked --no-deps --format-version 1 | jq -r --args '.packages[]
    | select(.features != {} and ($ARGS.positional == [] or (.name | IN($ARGS.positional[]))))
    | "\(.name)", "\(.name) \(.features | keys[] | select(. != "default"))"' "$@" >"$work/selections"
[ -s "$work/selections" ] || fail "no crate with features is called $*"
failed=()
while read -r crate feature; do
    step "$crate with ${feature:-no feature}"
    cargo clippy --locked --quiet --package "$crate" --no-default-features --features "$feature" -- -D warnings \
        </dev/null || failed+=("$crate/$feature")
done <"$work/selections"
[ "${#failed[@]}" = 0 ] || fail "${failed[*]}"

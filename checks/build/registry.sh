#!/usr/bin/env bash
# The crates can be packaged for the registry.
# needs: apt:jq
# reads: manifests package:* hearsay/README.md gossip-*/README.md
# minutes: 3
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"

mapfile -t crates < <(cargo metadata --locked --no-deps --format-version 1 |
    jq -r '.packages[] | select(.publish != []) | "--package=\(.name)"')
# Verifying all of them would compile all dependencies again. A release does that (docs/dev/releasing.md).
cargo package "${crates[@]}" --locked --allow-dirty --no-verify

step 'the library builds from its own files, with all features, and has no tests'
cargo package -p hearsay-base -p hearsay-web -p gossip-core -p gossip-node --locked --allow-dirty --all-features
for crate in gossip-core gossip-node; do
    if cargo package -p "$crate" --list --allow-dirty | grep -E '(^|/)tests(/|\.rs)'; then fail "$crate has tests"; fi
done

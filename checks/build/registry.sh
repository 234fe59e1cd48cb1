#!/usr/bin/env bash
# The crates can be packaged for the registry.
# needs: apt:jq
# reads: manifests package:* hearsay/README.md gossip-node/README.md
# minutes: 1
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"

mapfile -t crates < <(cargo metadata --locked --no-deps --format-version 1 |
    jq -r '.packages[] | select(.publish != []) | "--package=\(.name)"')
# Verifying them would compile all dependencies again. A release does that (docs/dev/releasing.md).
cargo package "${crates[@]}" --locked --allow-dirty --no-verify

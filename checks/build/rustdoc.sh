#!/usr/bin/env bash
# The documentation of all crates builds without a warning.
# reads: package:* gossip-node/README.md gossip-core/docs/guide.md
# minutes: 5
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"

RUSTDOCFLAGS='-D warnings' cargo doc --workspace --all-features --no-deps --locked --quiet

#!/usr/bin/env bash
# The laboratory, `hearsay` and `hearsay-home` compile without the features that the dependencies of the tests turn on.
# reads: package:* clippy.toml */clippy.toml
# minutes: 4
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"

# A warning counts, because users see it when they build.
cargo clippy --locked --quiet -- -D warnings
cargo clippy --locked --quiet -p hearsay-cli -p hearsay-home -- -D warnings

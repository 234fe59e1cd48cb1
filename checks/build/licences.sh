#!/usr/bin/env bash
# The licences, versions and sources of dependencies.
# needs: conda:cargo-deny=0.19.0
# reads: manifests deny.toml
# minutes: 1
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"

cargo deny check bans licenses sources

#!/usr/bin/env bash
# `hearsay` and `hearsay-home` compile without the features that the dependencies of the tests turn on.
# minutes: 4
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"

cargo check --locked --quiet -p hearsay-cli -p hearsay-home

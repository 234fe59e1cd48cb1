#!/usr/bin/env bash
# Jobs from Redis, as in docs/control/inbox.md, with conda-forge's Valkey.
# programs: hearsay
# needs: apt:jq apt:openssl apt:redis-cli=redis-tools conda:valkey-server
# minutes: 2
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"

checks/integrations/redis.sh "$1" "$(command -v valkey-server)"

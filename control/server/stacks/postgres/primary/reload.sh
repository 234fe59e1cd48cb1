#!/bin/bash
# Standbys connect by themselves, but only those that the configuration names count for synchronous commits.
# shellcheck source=control/server/stacks/postgres/postgres.sh
. "$HEARSAY_STACK/postgres.sh"

reload_config

#!/usr/bin/env bash
# Fifty kills under load.
# programs: tests
# minutes: 2
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"

HOME_TEST_KILLS=50 run_tests home/tests/home/ kill

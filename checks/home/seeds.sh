#!/usr/bin/env bash
# Crashes, repeats and clock steps in the home, with more seeds.
# programs: tests
# minutes: 13
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"

HOME_TEST_SEEDS=5000 run_tests home/core/src/ house::

#!/usr/bin/env bash
# Damaged messages at a provider, with more seeds.
# programs: tests
# minutes: 2
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"

HOME_TEST_SEEDS=300 run_tests home/tests/home/ uplink::

#!/usr/bin/env bash
# The cases of devices on mosquitto.
# programs: tests
# needs: deb:mosquitto
# minutes: 1
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"

HOME_TEST_MOSQUITTO=$(command -v mosquitto) run_tests home/tests/home/ cases::

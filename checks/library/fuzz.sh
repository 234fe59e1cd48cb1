#!/usr/bin/env bash
# Fuzzing, bounded.
# The fixed seed makes the result repeatable. For a long search run `gossip-core/fuzz/run.sh all 3600`.
# needs: apt:c++=g++
# reads: gossip-*/fuzz gossip-*/tests/fuzz package:gossip-node
# minutes: 5
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"

for package in gossip-core gossip-node; do
    "$package/fuzz/run.sh" all 20 -seed=1 -runs=10000 >"$work/log" 2>&1 || fail "$package: $(tail -n 60 "$work/log")"
    grep stat::number_of_executed_units "$work/log"
done

#!/usr/bin/env bash
# The shipped gate at 50 nodes fails five planted regressions, and passes twenty other sets of seeds.
# programs: lab
# minutes: 5
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"

programs=$1
plan=$work/gate.toml
sed 's/^sizes = .*/sizes = [50]/' experiments/gate.toml >"$plan"
grep '^nodes,\|^50,' experiments/gate.csv >"${plan%.toml}.csv"

# Runs the gate with the plan as a sed script changes it, and checks its exit code: judge CODE SCRIPT
judge() {
    local code=0
    sed "$2" "$plan" >"$work/plan.toml"
    ! cmp -s "$plan" "$work/plan.toml" || fail "$2 does not change the plan"
    "$programs/gossip-sim" gate "$work/plan.toml" --table "${plan%.toml}.csv" >/dev/null 2>"$work/said" || code=$?
    [ "$code" = "$1" ] || fail "$2: the gate ended with $code, not $1: $(grep ' nodes, setting \|gate:' "$work/said")"
}

# Checks that the gate complains of a metric: planted WORDS SCRIPT
planted() {
    judge 1 "$2"
    sed -n '/worse than the table/,$p' "$work/said" | grep -m 1 "$1" || fail "$2: no complaint of $1"
}

planted 'half of the awake nodes know' 's/^fanout = .*/fanout = 3/'
planted '99 % of the events' '/^fanout/a sync_interval = "0s"\nretransmit_multiplier = 2'
# A fixed fan-out has no ring, which would complete the events.
planted 'unfinished events' 's/^fanout = .*/fanout = 5\nsync_interval = "0s"\nretransmit_multiplier = 2/'
planted 'crashes are detected' '/^fanout/a suspicion_min = "6s"'
planted 'bytes per node and event' 's/^payload_bytes = .*/payload_bytes = 80/'

# The gate takes 40 consecutive seeds.
for set in $(seq 20); do
    judge 0 "s/^seed = .*/seed = $((100 * set))/"
    echo "seed $((100 * set)) passes, with $(grep -c 'may be chance' "$work/said" || true) values that may be chance"
done

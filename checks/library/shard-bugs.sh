#!/usr/bin/env bash
# The seeds of shards find each of some planted bugs.
# All bugs are in one build of a copy of the tree, and an environment variable selects one.
# reads: tests:gossip-node/src/
# minutes: 5
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"

mkdir "$work/tree"
git ls-files -z | tar --null --ignore-failed-read -T - -c | tar -x -C "$work/tree"
cd "$work/tree"
bugs=()

# Replaces text that a file of the machine has exactly once. In the new text, BUG is true if this bug is selected:
# plant DESCRIPTION FILE OLD NEW
plant() {
    local file=gossip-node/src/shards/machine/$2 text
    text=$(<"$file")
    [[ $text == *"$3"* && ${text#*"$3"} != *"$3"* ]] || fail "not exactly once in $file: $3"
    bugs+=("$1")
    printf '%s\n' "${text%%"$3"*}${4//BUG/crate::shards::is_planted(${#bugs[@]})}${text#*"$3"}" >"$file"
}

cat >>gossip-node/src/shards/mod.rs <<'RUST'
fn is_planted(bug: u32) -> bool {
    static BUG: std::sync::LazyLock<u32> = std::sync::LazyLock::new(|| std::env::var("BUG").unwrap().parse().unwrap());
    *BUG == bug
}
RUST

plant 'a parcel that is sent again is taken again' transfer.rs \
    'if is_decided ||' 'if (is_decided && !BUG) ||'
plant 'a giver takes a parcel back when its request fails' transfer.rs \
    'Response::Message(_) | Response::Failed => None,' \
    'Response::Message(_) | Response::Failed => { if BUG { self.take_parcel_back(from) } None }'
plant 'a report leaves out the slots that have just moved on' census.rs \
    '|| has_left_since(slot)' '|| (has_left_since(slot) && !BUG)'
plant 'a census overlooks a host that it has not heard of' census.rs \
    '&& knows_same_hosts' '&& (knows_same_hosts || BUG)'
plant 'a member leaves before its receipts have arrived' departure.rs \
    'let end = began_at' \
    'if BUG { return self.departure = Some(Departure::Over(result)); } let end = began_at'

run_seeds() {
    BUG=$1 HEARSAY_SHARD_SEEDS=$2 RUST_BACKTRACE=0 \
        cargo test --locked --quiet -p gossip-node --lib shards::tests::chaos::without_deaths >"$work/log" 2>&1
}

run_seeds 0 0..20 || fail "the seeds fail without a bug: $(tail -n 30 "$work/log")"
for number in "${!bugs[@]}"; do
    if run_seeds $((number + 1)) 0..3000; then
        fail "no seed finds that ${bugs[number]}"
    fi
    seed=$(grep -o '^seed [0-9]*' "$work/log") || fail "$(tail -n 30 "$work/log")"
    echo "$seed finds that ${bugs[number]}: $(grep -m1 -A1 'panicked at' "$work/log" | tail -n 1)"
done

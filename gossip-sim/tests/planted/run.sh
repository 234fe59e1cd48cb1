#!/usr/bin/env bash
# Plants each bug of the .txt files in a copy of the tree, and runs seeds until a checker finds it. Prints a table of
# the checker and the seed that found each. All bugs are in one build, and an environment variable selects one.
#
#   gossip-sim/tests/planted/run.sh [SEEDS] [NUMBER …]     # the defaults are 0..1000 and all bugs
#   gossip-sim/tests/planted/run.sh --check                # only checks that all bugs can be planted
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
# Those from number 100 on are in the control plane, from 200 on in updates, and from 300 on in batches.
bugs=("$PWD"/gossip-sim/tests/planted/{bugs,control,updates,batches}.txt)
target=${CARGO_TARGET_DIR:-$PWD/target}/planted
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
tar --exclude=target --exclude=.git --exclude=results -c . | tar -x -C "$scratch"

while IFS= read -r line; do
    case $line in
        '@ '*) file=$scratch/${line#@ } ;;
        '- '*) find=${line#- } ;;
        '+ '*)
            text=$(<"$file")
            before=${text%%"$find"*}
            after=${text#*"$find"}
            if [ "$before" = "$text" ] || [[ $after == *"$find"* ]]; then
                echo "not exactly once in ${file#"$scratch"/}: $find" >&2
                exit 1
            fi
            printf '%s\n' "$before${line#+ }$after" >"$file"
            ;;
    esac
done < <(cat "${bugs[@]}")
[ "${1:-}" != --check ] || exit 0

seeds=${1:-0..1000}
wanted=" ${*:2} "
cargo build --release --quiet --locked -p gossip-sim -p hearsay-control-sim --manifest-path "$scratch/Cargo.toml" \
    --target-dir "$target"
echo "| bug | found by | seed | seeds it took |"
echo "|---|---|---|---|"
missed=0
while read -r number what; do
    [ "$wanted" = "  " ] || [[ $wanted == *" $number "* ]] || continue
    command=(gossip-sim seeds)
    [ "$number" -lt 100 ] || command=(hearsay-control-sim control seeds)
    [ "$number" -lt 200 ] || command=(hearsay-control-sim updates seeds)
    [ "$number" -lt 300 ] || command=(hearsay-control-sim batches seeds)
    out=$(PLANTED=$number timeout 600 "$target/release/${command[0]}" "${command[@]:1}" "$seeds" 2>/dev/null) || true
    line=$(grep -m1 FAILED <<<"$out" || true)
    if [ -z "$line" ]; then
        echo "| $what | **none** | | ${seeds} |"
        missed=$((missed + 1))
        continue
    fi
    seed=$(sed -E 's/seed ([0-9]+) .*/\1/' <<<"$line")
    checker=$(sed -E 's/.*FAILED: ([a-z_]+).*/\1/' <<<"$line")
    echo "| $what | $checker | $seed | $((seed - ${seeds%%..*} + 1)) |"
done < <(grep -hE '^[1-9]' "${bugs[@]}" | grep -v ' none: ')
[ "$missed" = 0 ]

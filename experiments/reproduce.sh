#!/usr/bin/env bash
# Runs the older studies (docs/lab/old-studies.md), and compares their verdicts with experiments/verdicts.txt.
#
#   experiments/reproduce.sh [--quick] [--out DIR] [--backend auto|docker|netns|local] [--peers]
#
# Has the requirements of experiments/run.sh (Linux, Rust, a C compiler; Docker or root for containers or network namespaces, otherwise
# plain processes), 2 GiB of memory and 1 GB of disk. --quick uses fewer runs, sizes and events: under 10 minutes on two cores with the
# build, instead of 75 minutes. --peers adds the comparison with Serf (experiments/peers.sh: root, `nft`, `serf`; 35 minutes).
#
# There are four parts: rounds from the exact chain and node by node (`kernel`), the library's nodes in virtual time (`sim`), real nodes
# (`cluster`), and the comparison of both with a model without fitted parameters (`goodness`). DIR (default
# experiments/results/reproduce-DATE) then has:
#
#   kernel/laws.html            growth of the rounds to 10^18 nodes, and their cost (runs.jsonl: every run)
#   goodness/goodness.html      real and simulated nodes compared with the model, with p-values
#   cluster/, sim/              all results with log and report
#   verdicts.txt                must agree with experiments/verdicts.txt
#
# The exit code is 0 if the verdicts agree. Figures of real nodes depend on the machine and on chance. The kernel and the simulator give
# the same bytes on every machine, except that --quick has fewer runs.
set -euo pipefail

here=$(dirname -- "$(readlink -f -- "${BASH_SOURCE[0]}")")
root=$(dirname -- "$here")
out=$here/results/reproduce-$(date -u +%Y%m%d-%H%M%S)
backend=auto
quick=no
peers=no

fail() {
    printf 'reproduce.sh: %s\n' "$*" >&2
    exit 1
}
step() { printf '\n=== %s (%ss)\n' "$*" "$SECONDS" >&2; }

while [ $# -gt 0 ]; do
    case $1 in
        -h | --help) sed -n '2,20s/^# \{0,1\}//p' "${BASH_SOURCE[0]}"; exit 0 ;;
        --quick) quick=yes ;;
        --peers) peers=yes ;;
        --out | --backend)
            [ $# -ge 2 ] || fail "$1 needs a value"
            case $1 in --out) out=$2 ;; --backend) backend=$2 ;; esac
            shift ;;
        *) fail "unknown option $1" ;;
    esac
    shift
done
case $backend in auto | docker | netns | local) ;; *) fail "--backend $backend: it is one of auto, docker, netns, local" ;; esac
if [ "$peers" = yes ]; then
    [ "$(id -u)" = 0 ] || fail '--peers needs root'
    for tool in ip nft serf setpriv; do
        command -v "$tool" >/dev/null || fail "--peers: $tool is missing; on Debian: apt-get install iproute2 nftables serf util-linux"
    done
fi
mkdir -p -- "$out"
out=$(readlink -f -- "$out")

runs=400 nodes_max=1e7
real=(push pull push-pull growing heavy-tail eager)
lossy=("${real[@]}")
simulated=(push push-pull growing heavy-tail eager)
if [ "$quick" = yes ]; then
    runs=60 nodes_max=1e5
    real=(push push-pull growing eager)
    lossy=(push-pull eager)
    simulated=(push-pull growing eager)
fi

# Prints the path of a copy of the plan NAME, with fewer sizes and events for --quick.
plan() {
    local from=$here/plans/answer/$1.toml to=$out/plans/$1.toml
    mkdir -p -- "$out/plans"
    if [ "$quick" = no ]; then
        cp -- "$from" "$to"
    else
        sed -e 's/^sizes = \[8.*/sizes = [8, 32]/; s/^sizes = \[64\]/sizes = [32]/; s/^sizes = \[100,.*/sizes = [100, 1000]/' \
            -e 's/^count = 100/count = 40/' "$from" >"$to"
    fi
    printf '%s' "$to"
}

# Runs the plan NAME on a backend and adds its result to `results`.
results=()
conduct() {
    local folder=$out/$2
    step "$1 on $3"
    "$here/run.sh" "$(plan "$1")" --backend "$3" --out "$folder" >>"$out/run.log" || fail "$1 on $3 failed; see $out/run.log"
    results+=("$folder/$(readlink -- "$folder/latest")")
}

bin=${CARGO_TARGET_DIR:-$root/target}/release
step 'build'
cargo build --manifest-path "$root/Cargo.toml" --release >&2 || fail 'the build failed: see above'

step 'kernel: every strategy to 10^18 nodes, or to the largest size that can be simulated'
mkdir -p -- "$out/kernel"
"$bin/gossip-sim" kernel sweep --seed 1 --runs "$runs" --nodes-max "$nodes_max" --threads 2 >"$out/kernel/runs.jsonl" 2>"$out/kernel/sweep.log"
"$bin/gossip-analysis" laws "$out/kernel/runs.jsonl" --out "$out/kernel" | tee "$out/kernel/verdicts.txt" >&2

for name in "${real[@]}"; do conduct "$name" cluster "$backend"; done
for name in "${lossy[@]}"; do conduct "$name-loss" cluster "$backend"; done
for name in "${simulated[@]}"; do conduct "$name-sim" sim sim; done

step 'comparison of real and simulated nodes with the model'
"$bin/gossip-analysis" goodness "${results[@]}" --out "$out/goodness" | tee "$out/goodness.txt" >&2

if [ "$peers" = yes ]; then
    step 'comparison with Serf'
    "$here/peers.sh" --out "$out" >&2
fi

# The verdicts of this run. --quick has fewer of them, so each must be in experiments/verdicts.txt, but not the reverse.
{
    grep -v '^report: ' "$out/kernel/verdicts.txt" || true
    grep '^order under ' "$out/goodness.txt" || true
    sed -n 's/.* \([0-9]*\) of \([0-9]*\) events complete$/\1 \2/p' "$out/goodness.txt" |
        awk '$1 != $2 { lost++ } END { print !NR ? "no runs" : lost ? lost " runs lost events" : "every event reached all nodes" }'
} >"$out/verdicts.txt"
step 'verdicts'
[ -s "$here/verdicts.txt" ] || fail "there is no $here/verdicts.txt to compare with"
if other=$(grep -Fxv -f "$here/verdicts.txt" "$out/verdicts.txt"); then
    echo "these verdicts are not in experiments/verdicts.txt:"
    echo "$other"
    echo "everything is in $out"
    exit 1
fi
echo "the verdicts agree with experiments/verdicts.txt; everything is in $out"

#!/usr/bin/env bash
# Runs the same plans with this agent and with Serf, in one session on one machine, and compares the results. Each node has a network
# namespace of its own.
#
#   experiments/peers.sh [PLAN...] [--out DIR] [--backend netns|local]
#
# A PLAN is a file or the name of one in experiments/plans (default: peers peers-crash peers-idle peers-join). Needs root, `ip`, `nft` and `serf`
# (on Debian: apt-get install iproute2 nftables serf); with --backend local only `serf`, but then there is no loss, and Serf's
# bytes are not counted. Serf runs unmodified with its LAN profile. `serf-node` follows the master's orders, records Serf's events, and
# lets the kernel count and drop datagrams, which Serf cannot do. The folder DIR/peers-DATE then has a folder for each plan and agent,
# and `report/peers.html`. If Serf cannot finish a plan because its cluster does not form, the report says so.
set -euo pipefail

here=$(dirname -- "$(readlink -f -- "${BASH_SOURCE[0]}")")
root=$(dirname -- "$here")
out=$here/results
backend=netns
plans=()

fail() {
    printf 'peers.sh: %s\n' "$*" >&2
    exit 1
}

while [ $# -gt 0 ]; do
    case $1 in
        -h | --help) sed -n '2,11s/^# \{0,1\}//p' "${BASH_SOURCE[0]}"; exit 0 ;;
        --out | --backend)
            [ $# -ge 2 ] || fail "$1 needs a value"
            case $1 in
                --out) out=$2 ;;
                --backend) backend=$2 ;;
            esac
            shift ;;
        -*) fail "unknown option $1" ;;
        *) plans+=("$1") ;;
    esac
    shift
done
[ "${#plans[@]}" -gt 0 ] || plans=(peers peers-crash peers-idle peers-join)
for place in "${!plans[@]}"; do
    [ -f "${plans[place]}" ] || plans[place]=$here/plans/${plans[place]}.toml
    [ -f "${plans[place]}" ] || fail "there is no plan ${plans[place]}"
done
tools=(serf)
case $backend in
    netns)
        [ "$(id -u)" = 0 ] || fail 'network namespaces need root'
        tools+=(ip nft setpriv) ;;
    local) ;;
    *) fail "--backend $backend: it is netns or local" ;;
esac
for tool in "${tools[@]}"; do
    command -v "$tool" >/dev/null || fail "$tool is missing; on Debian: apt-get install iproute2 nftables serf util-linux"
done

bin=${CARGO_TARGET_DIR:-$root/target}/release
cargo build --manifest-path "$root/Cargo.toml" --release -p hearsay-lab -p master -p analysis -p hearsay-node \
    -p serf-node >&2
if commit=$(git -C "$root" rev-parse HEAD 2>/dev/null); then
    HEARSAY_COMMIT=$commit
    HEARSAY_DIRTY=$([ -z "$(git -C "$root" status --porcelain)" ] && echo false || echo true)
    export HEARSAY_COMMIT HEARSAY_DIRTY
fi

folder=$out/peers-$(date -u +%Y%m%d-%H%M%S)
mkdir -p -- "$folder"
ours=()
theirs=()
for plan in "${plans[@]}"; do
    name=$(basename -- "$plan" .toml)
    for agent in hearsay serf; do
        program=hearsay-node
        [ "$agent" = hearsay ] || program=serf-node
        code=0
        "$bin/gossip-master" run "$plan" --backend "$backend" --out "$folder/$name-$agent" --node-binary "$bin/$program" || code=$?
        result=$folder/$name-$agent/$(readlink -- "$folder/$name-$agent/latest" || true)
        [ "$code" = 0 ] || { [ "$agent" = serf ] && [ -s "$result/records.jsonl" ]; } || fail "$agent did not finish $name (code $code)"
        if [ "$agent" = hearsay ]; then ours+=("$result"); else theirs+=("$result"); fi
    done
done
# Debian's build of 0.9.4 prints an older version. That of the package is right.
version=$(dpkg-query -W -f='${Version}' serf 2>/dev/null | sed 's/[~+-].*//') || true
[ -n "$version" ] || version=$(serf version | sed -n '1s/^[^0-9]*//p')
"$bin/gossip-analysis" peers "${ours[@]}" --theirs "${theirs[@]}" --name "Serf $version" --out "$folder/report"
echo "peers: $folder"

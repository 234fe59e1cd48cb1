#!/usr/bin/env bash
# Runs a sweep under Slurm, or a cluster under Docker Swarm: .ci/engines slurm|swarm
# It starts the engine itself, in namespaces of its own, so that one of this machine is not touched. It needs root.
# shellcheck source=.ci/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/common.sh"
bin=$target/release

# Waits until a command succeeds, or shows the logs and fails.
await() {
    for _ in {1..120}; do
        "$@" >/dev/null 2>&1 && return
        sleep 0.5
    done
    tail -n 30 "$work"/*.log
    fail "not in time: $*"
}

is_idle() { [ "$(sinfo --noheader --format %t)" = idle ]; }

slurm() {
    mkdir "$work/state" "$work/spool"
    (umask 077 && head -c 1024 /dev/urandom >"$work/munge.key")
    munged --foreground --force --key-file "$work/munge.key" --socket "$work/munge.sock" --pid-file "$work/munge.pid" \
        --seed-file "$work/munge.seed" 2>"$work/munge.log" &
    export SLURM_CONF=$work/slurm.conf
    cat >"$SLURM_CONF" <<END
ClusterName=hearsay
SlurmctldHost=localhost(127.0.0.1)
CommunicationParameters=NoCtldInAddrAny,NoInAddrAny
AuthInfo=socket=$work/munge.sock
StateSaveLocation=$work/state
SlurmdSpoolDir=$work/spool
ProctrackType=proctrack/linuxproc
SelectType=select/cons_tres
SelectTypeParameters=CR_CPU
SlurmdParameters=config_overrides
NodeName=localhost NodeAddr=127.0.0.1 CPUs=2
PartitionName=all Nodes=ALL Default=YES State=UP
END
    await test -S "$work/munge.sock"
    slurmctld -D >"$work/slurmctld.log" 2>&1 &
    slurmd -D >"$work/slurmd.log" 2>&1 &
    await is_idle

    { echo 'repeat = 3' && cat .ci/smoke.toml; } >"$work/plan.toml"
    local submit=(sbatch --wait --output "$work/job-%a.log")
    local job=(experiments/sweep.sbatch 4 "$bin/gossip-sim" "$work/plan.toml" --out "$work/parts")
    "${submit[@]}" --array=1,2,4 "${job[@]}" || { tail "$work"/*.log; fail 'the job array failed'; }
    if "$bin/gossip-analysis" merge "$work/parts" --out "$work/merged" 2>"$work/refusal"; then
        fail 'three of four parts were merged'
    fi
    cat "$work/refusal"
    grep -q 'missing.*3' "$work/refusal"
    "${submit[@]}" --array=3 "${job[@]}"
    quietly "$bin/gossip-analysis" merge "$work/parts" --out "$work/merged"
    quietly "$bin/gossip-sim" run "$work/plan.toml" --out "$work/whole"
    cmp <(tail -n +2 "$work/merged/latest/records.jsonl") <(tail -n +2 "$work/whole/latest/records.jsonl")
    echo 'the four parts of the job array have the records of one run'
}

swarm() {
    export DOCKER_HOST=unix://$work/docker.sock
    echo '{}' >"$work/daemon.json"
    dockerd --host "$DOCKER_HOST" --config-file "$work/daemon.json" --data-root "$work/data" --storage-driver vfs \
        --bridge none --iptables=false --ip6tables=false >"$work/dockerd.log" 2>&1 &
    local engine=$!
    await docker info
    quietly docker swarm init --advertise-addr 127.0.0.1 --listen-addr 127.0.0.1
    cat .ci/smoke.toml - >"$work/plan.toml" <<END
[[setting.fault]]
crash = {}
nodes = { random = 1 }
at = "1s"
END
    experiments/swarm.sh "$work/plan.toml" --out "$work/results"
    grep -q 'awaited containers on 1 machine' "$work/results/latest/report.md"
    [ "$(grep -c '"what":"node_killed"' "$work/results/latest/records.jsonl")" = 2 ]
    "$bin/gossip-sim" verify "$work/results/latest"
    local leftovers
    leftovers=$(docker service ls -q && docker secret ls -q && docker network ls -q --filter label=hearsay)
    [ -z "$leftovers" ] || fail "left behind: $leftovers"
    quietly docker swarm leave --force
    kill "$engine"
    wait "$engine" || true
}

case ${1:-}:${2:-} in
    slurm:inside | swarm:inside)
        mount -t tmpfs tmpfs /run
        hostname localhost
        ip link set lo up
        # Name resolution wants an address beside loopback (AI_ADDRCONFIG).
        ip link add own0 type veth peer name own1
        ip address add 192.0.2.1/24 dev own0
        "$1" ;;
    slurm: | swarm:)
        [ "$1" = swarm ] || apt_install slurmctld slurm-wlm ||
            fail 'Slurm is missing; on Debian: apt-get install slurm-wlm'
        cargo build --release --locked --quiet
        # All processes of the engine end with the first one of the namespace.
        unshare --net --uts --mount --pid --fork --kill-child --mount-proc .ci/engines "$1" inside ;;
    *) fail 'usage: .ci/engines slurm|swarm' ;;
esac

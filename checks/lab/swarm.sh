#!/usr/bin/env bash
# A cluster under Docker Swarm.
# programs: lab
# needs: namespaces docker
# minutes: 2
# shellcheck source=checks/lab/engine.sh
. "$(dirname "${BASH_SOURCE[0]}")/engine.sh"

export DOCKER_HOST=unix://$work/docker.sock
echo '{}' >"$work/daemon.json"
dockerd --host "$DOCKER_HOST" --config-file "$work/daemon.json" --data-root "$work/data" --storage-driver vfs \
    --bridge none --iptables=false --ip6tables=false >"$work/dockerd.log" 2>&1 &
engine=$!
eventually docker info
quietly docker swarm init --advertise-addr 127.0.0.1 --listen-addr 127.0.0.1
cat checks/lab/smoke.toml - >"$work/plan.toml" <<END
[[setting.fault]]
crash = {}
nodes = { random = 1 }
at = "1s"
END
experiments/swarm.sh "$work/plan.toml" --out "$work/results"
grep -q 'awaited containers on 1 machine' "$work/results/latest/report.md"
[ "$(grep -c '"what":"node_killed"' "$work/results/latest/records.jsonl")" = 2 ]
"$bin/gossip-sim" verify "$work/results/latest"
leftovers=$(docker service ls -q && docker secret ls -q && docker network ls -q --filter label=hearsay)
[ -z "$leftovers" ] || fail "left behind: $leftovers"
quietly docker swarm leave --force
kill "$engine"
wait "$engine" || true

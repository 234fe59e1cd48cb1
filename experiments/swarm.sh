#!/usr/bin/env bash
# Runs a plan on a Docker Swarm, with one task for each node, and writes a report. Start it on a manager.
#
#   experiments/swarm.sh PLAN [--out DIR] [--image REGISTRY/NAME:TAG] [--plain-names]
#
# PLAN is a file or the name of one in experiments/plans. A swarm of several machines needs --image, to which the image
# is pushed. Service, secret and network are removed at the end. --plain-names is passed to gossip-analysis.
set -euo pipefail

here=$(dirname -- "$(readlink -f -- "${BASH_SOURCE[0]}")")
root=$(dirname -- "$here")
name=hearsay-swarm-$$
plan=''
out=$here/results
image=''
analysis_options=()

usage() { sed -n '2,7s/^# \{0,1\}//p' "${BASH_SOURCE[0]}"; }
fail() {
    printf 'swarm.sh: %s\n' "$*" >&2
    exit 1
}

while [ $# -gt 0 ]; do
    case $1 in
        -h | --help) usage; exit 0 ;;
        --*=*) set -- "${1%%=*}" "${1#*=}" "${@:2}"; continue ;;
        --out) out=${2:?--out needs a value}; shift ;;
        --image) image=${2:?--image needs a value}; shift ;;
        --plain-names) analysis_options=("$1") ;;
        -*) usage >&2; fail "unknown option $1" ;;
        *) [ -z "$plan" ] || fail "one plan at a time: $plan and $1 were given"; plan=$1 ;;
    esac
    shift
done
[ -n "$plan" ] || { usage >&2; fail 'name a plan'; }
[ -f "$plan" ] || [ ! -f "$here/plans/$plan.toml" ] || plan=$here/plans/$plan.toml
[ -f "$plan" ] || fail "there is no plan $plan"
plan=$(readlink -f -- "$plan")

engine=${DOCKER_HOST:-$(docker context inspect --format '{{.Endpoints.docker.Host}}')}
[[ $engine == unix://* ]] ||
    fail "the engine is at $engine, but the master needs folders of this machine: start it there"
[ "$(docker info --format '{{.Swarm.ControlAvailable}}')" = true ] ||
    fail 'this engine manages no swarm: start this on a manager, or make one with: docker swarm init'
[ -n "$image" ] || [ "$(docker node ls --quiet | wc -l)" = 1 ] ||
    fail 'the other machines of the swarm need the image: name a place for it with --image REGISTRY/NAME:TAG'

bin=${CARGO_TARGET_DIR:-$root/target}/release
cargo build --manifest-path "$root/Cargo.toml" --release >&2
nodes=$("$bin/gossip-master" check "$plan" | awk '$2 == "nodes," && $1 > most { most = $1 } END { print most }')

work=$(mktemp -d)
labels=(--label hearsay=1)
# shellcheck disable=SC2317 # The trap calls it.
clean_up() {
    {
        docker rm --force "$name-master" || true
        docker service rm "$name" || true
        docker secret rm "$name" || true
        # The network is in use until the last task has ended.
        for _ in {1..60}; do
            docker network inspect "$name" || break
            docker network rm "$name" || sleep 1
        done
        docker image rm "$name" || true
    } >/dev/null 2>&1
    rm -rf "$work"
}
trap clean_up EXIT

mkdir -p "$work/image/root"
for program in gossip-master hearsay-node; do
    cp "$bin/$program" "$work/image/root/"
    ldd "$bin/$program" | grep -o '/[^ ]*' | xargs cp --dereference --parents --target-directory="$work/image/root"
done
# An image that is pushed to a registry carries its licences.
if [ -n "$image" ]; then
    mapfile -t libraries < <(find "$work/image/root" -mindepth 2 -type f -printf '/%P\n')
    "$root/packaging/notices.sh" master,hearsay-node "$bin/hearsay-node" "${libraries[@]}" |
        install -D -m 644 /dev/stdin "$work/image/root/usr/share/doc/hearsay/copyright"
fi
chmod -R a+rX "$work/image"
docker build --quiet "${labels[@]}" --file "$root/docker/Dockerfile.master" --tag "$name" "$work/image" >/dev/null
resolve=(--no-resolve-image)
if [ -n "$image" ]; then
    docker tag "$name" "$image"
    docker push "$image" >&2
    resolve=(--with-registry-auth)
fi

od -An -N16 -tx1 /dev/urandom | tr -d ' \n' >"$work/token"
docker secret create "${labels[@]}" "$name" "$work/token" >/dev/null
docker network create "${labels[@]}" --driver overlay --attachable --internal "$name" >/dev/null
docker service create "${labels[@]}" --detach --name "$name" --replicas "$nodes" --restart-condition none \
    --network "$name" --endpoint-mode dnsrr --secret "source=$name,target=token" --user 65534 --read-only \
    "${resolve[@]}" "${image:-$name}" standby --master "$name-master" --token-file /run/secrets/token >/dev/null

mkdir -p -- "$out"
out=$(readlink -f -- "$out")
before=$(readlink -- "$out/latest" || true)
commit=$(git -C "$root" rev-parse HEAD 2>/dev/null || echo unknown)
dirty=$([ -z "$(git -C "$root" status --porcelain 2>/dev/null)" ] && echo false || echo true)
code=0
# Ctrl-C reaches the master, which saves its records.
trap : INT
docker run "${labels[@]}" --name "$name-master" --network "$name" --user "$(id -u):$(id -g)" \
    --env "HEARSAY_COMMIT=$commit" --env "HEARSAY_DIRTY=$dirty" --volume "$out:$out" \
    --volume "$(dirname -- "$plan"):/plan:ro" --volume "$work/token:/token:ro" \
    "$name" run "/plan/${plan##*/}" --await-nodes --token-file /token --out "$out" || code=$?
trap - INT

latest=$(readlink -- "$out/latest" || true)
[ "$code" = 0 ] || docker service ps --no-trunc "$name" >&2
[ "$latest" != "$before" ] || fail "nothing was recorded (the master ended with $code)"
timeout 20 docker service logs "$name" >"$out/$latest/nodes/all.log" 2>&1 ||
    echo 'swarm.sh: some logs of the nodes are missing' >&2
"$bin/gossip-analysis" "$out/$latest" ${analysis_options[@]+"${analysis_options[@]}"}
exit "$code"

#!/usr/bin/env bash
# `hearsay update --container` on three hosts.
# A host is an agent and a Docker engine with their own /run and processes. They share a network with the server and a
# registry. This machine's engine is not used. containerd.sh runs this with CHECK_IMAGE_STORE=containerd.
# programs: hearsay
# needs: namespaces apt:jq apt:strip=binutils apt:dockerd=docker.io apt:busybox=busybox-static
# minutes: 3
# shellcheck source=checks/lib/cluster.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/cluster.sh"

registry=127.0.0.1:5000
options=(--restart unless-stopped --network none --volume /run/config:/config --env GREETING='two words')

store=${CHECK_IMAGE_STORE:-classic}

# ---- hosts ----

engine() { docker --host "unix://$work/$1/docker.sock" "${@:2}"; }

start_host() {
    local socket=unix://$work/$1/docker.sock settings agent_variables=''
    mkdir "$1"

    if [ "$store" = containerd ]; then
        settings='.features["containerd-snapshotter"] = true | .["storage-driver"] = "native"'
        agent_variables="DOCKER_HOST='$socket'"
    else
        # The engine listens at the usual socket too, which tasks use.
        settings='.hosts += ["unix:///run/docker.sock"]'
    fi

    printf '{"hosts": ["%s"], "data-root": "%s", "cgroup-parent": "/%s",
        "exec-opts": ["native.cgroupdriver=cgroupfs"], "storage-driver": "vfs", "bridge": "none", "iptables": false}' \
        "$socket" "$work/$1/docker" "$name" | jq "$settings" >"$1/daemon.json"
    tr -d - </proc/sys/kernel/random/uuid >"$1/machine-id"
    cat >"$1/init" <<END
set -e
hostname $1
[ ! -e /etc/machine-id ] || mount --bind $1/machine-id /etc/machine-id
mount -t tmpfs tmpfs /run
mkdir /run/config
echo 'edited on $1' >/run/config/settings
dockerd --config-file $1/daemon.json >$1/docker.log 2>&1 &
$agent_variables '$program' agent --name $1 --api /run/agent.sock --bind 127.0.0.1${1#h} --data '$work/$1/agent' &
wait
END
    HEARSAY_SERVER=$(join_token "$1") "${inside[@]}" unshare --mount --uts --pid --mount-proc --kill-child \
        bash "$1/init" >"$1.log" 2>&1 &
}

await_engine() {
    if [ "$store" = containerd ]; then
        await_text io.containerd.snapshotter engine "$1" info --format '{{.DriverStatus}}'
    else
        await vfs engine "$1" info --format '{{.Driver}}'
    fi
}

# The processes of the containers end with their hosts, but their control groups stay.
remove_hosts() {
    local groups
    for _ in {1..50}; do
        mapfile -t groups < <(find /sys/fs/cgroup -maxdepth 2 -name "$name")
        [ "${#groups[@]}" != 0 ] || break
        find "${groups[@]}" -depth -type d -delete 2>/dev/null || sleep 0.2
    done
}

start_registry() {
    cached registry unpack . docker-registry
    printf '%s\n' 'version: 0.1' 'log: {level: error, accesslog: {disabled: true}}' "http: {addr: '$registry'}" \
        "storage: {filesystem: {rootdirectory: '$work/images'}}" >registry.yml
    "${inside[@]}" "$cache/registry/usr/bin/docker-registry" serve registry.yml >registry.log 2>&1 &
    await '{}' "${inside[@]}" busybox wget -q -Y off -O - "http://$registry/v2/"
}

# ---- images ----

image() { echo "$registry/$app:$1"; }

# Makes version N on h1. Version 3 is unhealthy on h3: build N [INSTRUCTION]
build() {
    mkdir -p tree/bin
    cp "$(command -v busybox)" tree/bin
    ln -sf busybox tree/bin/sh
    echo "$1" >tree/version
    cat >tree/serve <<'END'
trap exit TERM
echo "$(cat /version), $(cut -d ' ' -f 1 /config/settings), $GREETING, ${1:-default}" >/state
cat /version >>"/config/$(cat /name).starts"
sleep 86400 &
wait
END
    echo "$app" >tree/name
    echo "[ -e /state ] && ! { [ $1 = 3 ] && grep h3 /config/settings; }" >tree/check
    tar -C tree -c . |
        quietly engine h1 import --change 'CMD ["/bin/sh", "/serve"]' ${2:+--change "$2"} - "$(image "$1")"
}

# Puts versions with a HEALTHCHECK into the registry, and on no host.
publish() {
    local version
    for version; do
        build "$version" 'HEALTHCHECK --interval=1s --retries=2 CMD sh /check'
        quietly engine h1 push "$(image "$version")"
        quietly engine h1 image rm "$(image "$version")"
    done
}

# Starts version 1 without an update: by_hand HOST OPTION...
by_hand() {
    engine "$1" run --detach --name "$app" "${@:2}" "$(image 1)" >"$1.out" 2>&1 || fail "$1: $(cat "$1.out")"
}

# Sets $request to the arguments for an update to version N, up to the options for Docker.
request() {
    request=("$app=$1" --container --image "$(image "$1")" "${pace[@]}" --ready 12s --soak 1s "${@:2}" --)
}

# Prints the containers that run for $app, also under another name, and the restart policy and state of the right one.
state() {
    engine "$1" ps --filter "name=$app" --format '{{.Names}}' | tr '\n' ' '
    engine "$1" inspect --format '{{.HostConfig.RestartPolicy.Name}}' "$app" | tr '\n' ' '
    engine "$1" exec "$app" busybox cat /state
}
all_run() { everywhere "$app unless-stopped $1, edited, two words, ${2:-default}" state; }
all_tried() { everywhere "$1" engine exec "$app" busybox grep -m 1 "$1" "/config/$app.starts"; }
leftovers() { engine "$1" ps --all --format '{{.Image}}' | grep -cxF "$(image "$2")"; }

# Prints something about the container of each host: inspect FORMAT
inspect() { for host in "${hosts[@]}"; do engine "$host" inspect --format "$1" "$app"; done; }

# ---- checks ----

check_versions() {
    local first
    publish 1 2 3
    request 1
    succeeds "${request[@]}" "${options[@]}"
    all_run 1

    request 2
    succeeds "${request[@]}" "${options[@]}" -- /bin/sh /serve "\$own command"
    first=$id
    all_run 2 "\$own command"
    tracked "$app" 2

    request 3
    rolls_back "${request[@]}" "${options[@]}"
    all_tried 3
    all_run 2 "\$own command"
    everywhere 0 leftovers 3
    tracked "$app" 2

    roll_back "$first"
    all_run 1
}

check_existing() {
    local before format='{{.Id}} {{.HostConfig.RestartPolicy}} {{.State.Running}}'
    publish 1 3
    each by_hand "${options[@]:2}" --restart on-failure:7
    before=$(inspect "$format")
    request 3
    rolls_back "${request[@]}" "${options[@]}"
    all_tried 3
    is "$before" inspect "$format"
    everywhere "$app on-failure 1, edited, two words, default" state
    everywhere 0 leftovers 3
}

check_file() {
    local version check=(--check "docker exec $app sh /check")
    publish 1
    each by_hand "${options[@]}"
    for version in 2 3; do
        build "$version"
        engine h1 save --output "$version.tar" "$(image "$version")"
        quietly engine h1 image rm "$(image "$version")"
    done
    request 2 --file 2.tar "${check[@]}"
    succeeds "${request[@]}" "${options[@]}"
    all_run 2
    request 3 --file 3.tar "${check[@]}"
    rolls_back "${request[@]}" "${options[@]}"
    all_run 2
}

check_first() {
    publish 3
    request 3
    rolls_back "${request[@]}" "${options[@]}"
    everywhere '' engine ps --all --quiet --filter "name=$app"
}

check_refused() {
    local before format='{{.Id}} {{.State.Pid}}'
    publish 1 2
    by_hand h1 "${options[@]}"
    by_hand h2 "${options[@]:2}" --rm
    by_hand h3 "${options[@]}"
    before=$(inspect "$format")
    request 2
    refused --rm "${request[@]}" "${options[@]}"
    is "$before" inspect "$format"
}

check_copied() {
    publish 1
    request 1
    succeeds "${request[@]}" "${options[@]}"
    quietly engine h1 commit "$app" copy
    quietly engine h1 create --name mine --network none copy
    roll_back "$id"
    is mine engine h1 ps --all --format '{{.Names}}'
}

check_missing() {
    local before format='{{.Id}} {{.State.Pid}}'
    publish 1
    each by_hand "${options[@]}"
    before=$(inspect "$format")
    request 2
    refused "$(image 2)" "${request[@]}" "${options[@]}"
    is "$before" inspect "$format"
}

# Version 1 runs on h1 with all kinds of options, and has data in the volume of its image.
start_equipped() {
    local version
    for version in 1 2 3 4 5; do build "$version" 'VOLUME /data'; done
    engine h1 network inspect front >/dev/null 2>&1 || for network in front back; do
        quietly engine h1 network create --internal "$network"
    done
    by_hand h1 --restart on-failure:3 --volume /run/config:/config --env GREETING=secret --network front \
        --network-alias www --publish 127.0.0.1:8099:80 --label team=shop --cap-add NET_ADMIN
    engine h1 network connect back "$app"
    engine h1 exec "$app" sh -c 'echo kept >/data/file'
}
update_h1() { succeeds "$app=$1" --container --image "$(image "$1")" --no-pull --on h1 --soak 0s "${@:2}"; }

# shellcheck disable=SC2016 # Docker and the container expand these.
check_inherit() {
    local before thing format='{{.HostConfig.RestartPolicy}} {{.HostConfig.PortBindings}} {{.HostConfig.CapAdd}}
        {{.Config.Labels.team}} {{range $name, $it := .NetworkSettings.Networks}}{{$name}} {{end}}'
    start_equipped
    before=$(engine h1 inspect --format "$format" "$app")
    refused --no-pull "$app=2" --container --image "$(image 2)" --on h1
    update_h1 2 --no-inherit -- --network none
    for thing in 'at /data' 'mount /run/config at /config' 'port 8099:80/tcp' 'variable GREETING' 'network front' \
        'network back' RestartPolicy; do
        has_text "$thing" hearsay job log "$id" --stage 1 >/dev/null || fail "the log does not name $thing"
    done
    roll_back "$id"

    update_h1 2 --check "docker exec $app sh /check"
    update_h1 4 --prune -- --env MORE=1 --network front --network-alias more
    update_h1 5 --prune
    is '5, edited, secret, default kept 1' engine h1 exec "$app" sh -c 'echo $(cat /state /data/file) $MORE'
    is "$before" engine h1 inspect --format "$format" "$app"
    await_text www engine h1 inspect --format '{{.NetworkSettings.Networks.front.Aliases}}' "$app"
    ! grep -rqa secret server/logs <(hearsay update ls --json) <(hearsay host ls --json) ||
        fail 'the server has a value'
    # The container that was started by hand stays, and with it the image 1. No update has used the image 3.
    update_h1 5 --prune --force
    is '1 3 4 5' eval "engine h1 images '$registry/$app' --format '{{.Tag}}' | sort | xargs"
    await_text 'only its hosts know' hearsay update sync "$app" --on all
    roll_back "$id"
    is kept engine h1 exec "$app" busybox cat /data/file
}

check_nested() {
    start_equipped
    engine h1 exec "$app" sh -c 'busybox mkdir /data/db && echo rows >/data/db/file'
    build 2 'VOLUME /data/db'
    build 4 'VOLUME /data/cache'

    refused 'would hide the data there' "$app=2" --container --image "$(image 2)" --on h1 --no-pull
    update_h1 2 --force
    says 'the new volume at /data/db lies within the inherited /data'
    roll_back "$id"

    # The old container has no such folder, so nothing is hidden.
    update_h1 4
    is rows engine h1 exec "$app" busybox cat /data/db/file
}

# shellcheck disable=SC2016 # Docker expands these.
check_flags() {
    start_equipped
    update_h1 2 --no-inherit -- -dp 127.0.0.1:8098:80 -de GREETING=joined -v /run/config:/config --network front \
        --network name=back,alias=db
    await '2, edited, joined, default' engine h1 exec "$app" busybox cat /state
    is 'back front ' \
        engine h1 inspect --format '{{range $name, $it := .NetworkSettings.Networks}}{{$name}} {{end}}' "$app"
}

check_sidecar() {
    local first
    start_equipped
    first=$(engine h1 run --detach --name helper --network "container:$app" --volume /run/config:/config \
        --label com.docker.compose.project=shop "$(image 3)")
    engine h1 exec helper sh -c 'echo own >/data/file'
    quietly engine h1 run --detach --name second --network container:helper --volume /run/config:/config "$(image 3)"
    quietly engine h1 create --name stopped --network "container:$app" "$(image 3)"
    shares() { [ "$(engine h1 exec "${1:-helper}" busybox readlink /proc/1/ns/net)" = \
        "$(engine h1 exec "$app" busybox readlink /proc/1/ns/net)" ] || fail 'the helper has another network'; }
    update_h1 2
    says 'helper is tied to'
    says 'must be created again: stopped'
    shares second
    shares
    is own engine h1 exec helper busybox cat /data/file
    roll_back "$id"
    shares
    is "$first" engine h1 inspect --format '{{.Id}}' helper

    refused 'belongs to the Compose project shop' helper=4 --container --image "$(image 4)" --no-pull --on h1
    succeeds helper=4 --container --image "$(image 4)" --no-pull --on h1 --soak 0s --force
    shares

    # Only the later of two updates can be rolled back, and neither removes what the other needs.
    local earlier=$id later
    update_h1 2
    later=$id
    has_text "tied to $app, which was replaced" hearsay update rollback "$earlier" >/dev/null || fail 'no refusal'
    roll_back "$later"
    roll_back "$earlier"
    update_h1 2
    earlier=$id
    succeeds helper=5 --container --image "$(image 5)" --no-pull --on h1 --soak 0s --force
    has_text 'roll back its update' hearsay update rollback "$earlier" >/dev/null || fail 'no refusal'
    roll_back "$id"
    roll_back "$earlier"
    is "$first" engine h1 inspect --format '{{.Id}}' helper
    shares
    shares second
}

# Health checks of earlier containers would slow down later checks.
remove_containers() {
    local container
    for container in $(engine "$1" ps --all --quiet); do engine "$1" rm --force "$container" >/dev/null; done
}
after_check() { each remove_containers; }

isolate
start_registry
start_server 127.0.0.1
for host in "${hosts[@]}"; do start_host "$host"; done
each await_engine
all_connected
# Tasks must not reach the engine of this machine.
for host in "${hosts[@]}"; do
    reaches="docker info | grep -F '$work/$host/docker'"
    [ "$store" = classic ] || reaches='! docker info'
    quietly hearsay exec --on "$host" --shell "$reaches"
done
checks \
    versions '1 to 2 succeeds, 3 fails its HEALTHCHECK on h3 and all return to 2, rollback brings back 1' \
    existing 'a container that no update started is revived with its id and restart policy' \
    file 'saved images are installed from --file, and --check decides' \
    first 'a failed first container is removed' \
    refused 'a container with --rm is refused before anything stops' \
    copied 'a rollback leaves a container alone that was made from a copy of the new one' \
    inherit 'a new container keeps the old settings unless told to drop them, and --prune removes old images' \
    nested "inheriting does not hide data under a volume of the new image, unless it is forced" \
    flags "Docker's joined flags and several networks work" \
    sidecar 'a container that shares the network follows an update and its rollback; one of Compose is refused' \
    missing 'an image that the registry lacks is refused before anything stops'

# Part of setup.sh: the role `compose`.
# shellcheck shell=bash disable=SC2154 # setup.sh shares its variables.

hosts=(h1 h2 h3)

# What the images take from this machine if they have no base. Those that are missing here are left out.
tools=(
    sh awk base64 basename cat chgrp chmod chown cksum cmp comm cp cut date dd df diff dirname du echo env expr false
    find flock grep gzip head hostname id install kill ln ls mkdir mkfifo mktemp mv nice nohup nproc od paste printf ps
    pwd readlink realpath rm rmdir sed seq setsid sha256sum sleep sort stat sync tail tar tee test timeout touch tr true
    truncate uname uniq wc whoami xargs yes
)

set_up_compose() {
    find_compose
    recall_options
    export HEARSAY_PROJECT=$project HEARSAY_PORT=$port HEARSAY_SUBNET=$subnet
    if [ -n "$remove" ]; then
        quietly 'cannot remove the containers' compose down --volumes
        docker image rm "$project-server" "$project-host" >/dev/null 2>&1 || true
        echo "Removed the containers, volumes, network and images of $project."
        return
    fi
    provide_program
    local former host
    former=$(docker image inspect --format '{{.Id}}' "$project-server" "$project-host" 2>/dev/null) || true
    build_images
    start server
    await server 'the server does not answer' has_login
    start "${hosts[@]}"
    for host in "${hosts[@]}"; do enrol "$host"; done
    for host in "${hosts[@]}"; do await "$host" "$host does not connect" is_listed "$host" connected; done
    quietly 'the hosts do not run commands' \
        docker exec "$project-server" hearsay exec --on "$(IFS=, && echo "${hosts[*]}")" --timeout "${wait}s" -- true
    remove_unnamed "$former"
    cat <<END
The server and ${hosts[*]} run. The web UI is at http://127.0.0.1:$port/, with the account admin.
Its first password:  docker exec $project-server cat /var/lib/hearsay/server/first-password
Log in:              hearsay login http://127.0.0.1:$port
Without a login:     docker exec $project-server hearsay exec --on all -- uname -n
Remove everything:   $0 compose --project $project --remove
END
}

# Runs a command, and shows its output only if it fails: quietly MESSAGE COMMAND...
quietly() { "${@:2}" >"$work/output" 2>&1 </dev/null || fail "$1:"$'\n'"$(tail -n 15 "$work/output")"; }

find_compose() {
    command -v docker >/dev/null || fail 'docker is not in PATH: install Docker'
    quietly 'cannot use the Docker engine' docker version --format '{{.Server.Version}}'
    if docker compose version >/dev/null 2>&1; then
        compose_command=(docker compose)
    elif command -v docker-compose >/dev/null; then
        compose_command=(docker-compose)
    else
        fail 'Compose is missing: install the plugin "docker compose", or docker-compose 1.29'
    fi
}

compose() { "${compose_command[@]}" --project-name "$project" --file "$repository/docker/control.compose.yml" "$@"; }

# Options that a repeat leaves out keep their values, which are labels of the server's container.
recall_options() {
    local option value
    for option in base port subnet; do
        value=$(docker container inspect --format "{{index .Config.Labels \"hearsay.$option\"}}" "$project-server" \
            2>/dev/null) || value=''
        [[ $option != subnet || -n $remove || -z $value || ${subnet:-$value} == "$value" ]] ||
            fail "the hosts are enrolled in the subnet $value. To change it, run with --remove first"
        [ -n "${!option}" ] || printf -v "$option" %s "$value"
    done
    : "${base:=scratch}" "${port:=7480}" "${subnet:=10.79.0}"
}

build_images() {
    local root=$work/context/root image version copied=()
    mkdir -p "$root/etc" "$work/context/data"
    install -D -m 755 "$program" "$root/usr/bin/hearsay"
    # Each host draws its own.
    : >"$root/etc/machine-id"
    if [ "$base" = scratch ]; then
        copy_tools "$root"
    else
        docker image inspect "$base" >/dev/null 2>&1 ||
            quietly "cannot pull $base. Without a registry, use --base scratch" docker pull "$base"
        quietly "the program does not run on $base. Use a newer image, or --base scratch" \
            check_base "$root/usr/bin/hearsay"
    fi
    "$packaging/notices.sh" hearsay-cli "$program" "${copied[@]}" |
        install -D -m 644 /dev/stdin "$root/usr/share/doc/hearsay/copyright"
    version=$("$program" --version | cut -d' ' -f2)
    for image in server host; do
        echo "building the image $project-$image"
        # An attestation would give an unchanged image a new id.
        BUILDX_NO_DEFAULT_ATTESTATIONS=1 quietly "cannot build $project-$image" docker build --build-arg "BASE=$base" \
            --label "org.opencontainers.image.version=$version" \
            --file "$repository/docker/Dockerfile.$image" --tag "$project-$image" "$work/context"
    done
}

# Tries a program before it replaces one that works: check_base PROGRAM
check_base() {
    docker run --rm --interactive --network none --user 0 --entrypoint sh "$base" \
        -c 'cat >/hearsay && chmod +x /hearsay && /hearsay --version' <"$1"
}

# Fills a folder with this machine's shell and tools, and the libraries that they and the program need. Adds their
# paths to `copied`.
copy_tools() {
    local root=$1 tool file
    mkdir -p "$root/usr/libexec/tools" "$root/root"
    mkdir -m 1777 "$root/tmp"
    ln -s usr/bin "$root/bin"
    printf '%s\n' root:x:0:0::/root:/bin/sh nobody:x:65534:65534::/:/bin/false >"$root/etc/passwd"
    printf '%s\n' root:x:0: nogroup:x:65534: >"$root/etc/group"
    for tool in "${tools[@]}"; do
        file=$(PATH=/usr/bin:/bin:$PATH type -P "$tool") || continue
        # Several names may lead to one program, which is copied once.
        file=$(realpath "$file")
        copied+=("$file")
        cp "$file" "$root/usr/libexec/tools/"
        ln -s "../libexec/tools/${file##*/}" "$root/usr/bin/$tool"
    done
    { ldd "$program" "${copied[@]}" 2>/dev/null || true; } | sed -n 's|^[[:space:]][^/]*\(/[^ ]*\) (0x.*|\1|p' |
        sort -u >"$work/libraries"
    while read -r file; do
        copied+=("$file")
        cp --force --dereference --parents --target-directory="$root" "$file"
    done <"$work/libraries"
}

start() {
    local service image
    # docker-compose 1.29 cannot replace a container on newer Docker engines, so outdated ones go first.
    for service; do
        image=$(docker container inspect --format '{{.Image}} {{.Config.Image}}' "$project-$service" 2>/dev/null) ||
            continue
        [ "${image% *}" = "$(docker image inspect --format '{{.Id}}' "${image#* }")" ] ||
            quietly "cannot replace $service" compose rm --stop --force "$service"
    done
    echo "starting $*"
    quietly "cannot start $*. If the port $port or the subnet $subnet.0/24 is taken, use --port or --subnet" \
        compose up --detach "$@"
}

# Repeats a command until it succeeds, or fails with the log of a service: await SERVICE MESSAGE COMMAND...
await() {
    local end=$((SECONDS + wait))
    until "${@:3}" >"$work/output" 2>&1; do
        [ "$SECONDS" -lt "$end" ] || fail "$2:"$'\n'"$(cat "$work/output"; docker logs --tail 6 "$project-$1" 2>&1)"
        sleep 0.3
    done
}

# Succeeds if the API answers. A new server's container has no login yet, and an old one's may have expired.
has_login() {
    # shellcheck disable=SC2016 # The container's shell expands them.
    docker exec "$project-server" sh -ec '
        hearsay host ls && exit
        umask 077
        login=$HEARSAY_LOGIN password=/var/lib/hearsay/server/first-password
        [ -e $password ] || { echo "Log in there: docker exec -it $0 hearsay login http://127.0.0.1:7480"; exit 1; }
        export HEARSAY_LOGIN=$login.first
        hearsay login http://127.0.0.1:7480 <$password
        # The token of an account of its own outlasts a new password of admin.
        hearsay account ls | grep -q "^setup " || hearsay account add setup --role admin --cluster "*" --no-password
        hearsay token add --account setup --valid 365d >"$login.new"
        mv "$login.new" "$login"
        rm "$login.first"' "$project-server"
}

# Succeeds if the server knows a host: is_listed HOST [SESSION]
is_listed() {
    docker exec "$project-server" hearsay host ls >"$work/hosts" || return
    grep -Eq "^$1 +[^ ]+ +[^ ]+ +${2:-}" "$work/hosts"
}

# Gives a host a join token, unless both it and the server have its enrolment.
enrol() {
    is_listed "$1" && docker cp "$project-$1:/var/lib/hearsay/agent/server" - >/dev/null 2>&1 && return
    echo "enrolling $1"
    # An API token may not add hosts, so this uses the first password for as long as there is one.
    # shellcheck disable=SC2016 # The container's shell expands them.
    quietly "cannot enrol $1. Log in, and repeat: docker exec -it $project-server hearsay login http://127.0.0.1:7480" \
        docker exec "$project-server" sh -ec '
            password=/var/lib/hearsay/server/first-password
            if [ -e $password ]; then
                export HEARSAY_LOGIN=$HEARSAY_LOGIN.first
                trap "rm -f $HEARSAY_LOGIN" EXIT
                hearsay login http://127.0.0.1:7480 <$password
            fi
            hearsay --json host add "$0"' "$1"
    # A host with a refused token exits again and again, so the file is copied to the stopped container.
    (umask 077 && grep -o 'hearsay1:[^"]*' "$work/output" >"$work/token")
    quietly "cannot stop $1" docker stop "$project-$1"
    quietly "cannot give $1 its token" docker cp "$work/token" "$project-$1:/var/lib/hearsay/token"
    quietly "cannot start $1" docker start "$project-$1"
}

# Removes those of some images that an upgrade has left without a name.
remove_unnamed() {
    local image
    for image in $1; do
        [ "$(docker image inspect --format '{{len .RepoTags}}' "$image" 2>/dev/null)" != 0 ] ||
            docker image rm "$image" >/dev/null 2>&1 || true
    done
}

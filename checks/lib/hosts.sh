# shellcheck shell=bash disable=SC2154
# Hosts for checks: containers with systemd and this machine's release of Debian. Needs common.sh, root and Docker.
name=$label
# At its default level, xz takes most of a minute for each package.
export DPKG_DEB_COMPRESSOR_LEVEL=0
# After all other clean-up, which may still need the hosts.
clean_ups+=(remove_containers)

bootstrap() {
    local release
    # shellcheck source=/dev/null
    release=$(. /etc/os-release && echo "$VERSION_CODENAME")
    provide deb:debootstrap
    [ -d /usr/share/debootstrap ] || export DEBOOTSTRAP_DIR=$CHECK_PACKAGES/usr/share/debootstrap
    quietly debootstrap --variant=minbase --include="systemd-sysv,libgcc-s1${1:+,$1}" "$release" root
    # Each host draws its own.
    : >root/etc/machine-id
    echo 'quiet "2"; Dpkg::Use-Pty "0";' >root/etc/apt/apt.conf.d/quiet
    tar -C root --exclude='./var/cache/apt/archives/*.deb' --exclude='./var/lib/apt/lists/*' -cf root.tar .
    rm -rf root
}

# Runs $image_set_up in a copy of the hosts' files. Java's packages need /proc.
extend_image() {
    mkdir root
    tar -C root -xf "$host_files"

    # The check's own temporary folder does not exist in there, and the script of ca-certificates needs one.
    TMPDIR=/tmp DEBIAN_FRONTEND=noninteractive \
        quietly unshare --pid --fork --root root --mount-proc sh -ec "$image_set_up"

    tar -C root --exclude='./var/cache/apt/archives/*.deb' --exclude='./var/lib/apt/lists/*' -cf root.tar .
    rm -rf root
}

# Makes the image of hosts with some packages, which are separated by commas. $host_files is its archive.
# A script may set $image_set_up to lines of shell that are too slow to run on each host.
make_image() {
    local extended
    cached "host-$1" bootstrap "$1"
    host_files=$cache/host-$1/root.tar

    if [ -n "${image_set_up:-}" ]; then
        extended=host-$1-$(cksum <<<"$image_set_up" | cut -d ' ' -f 1)
        cached "$extended" extend_image
        host_files=$cache/$extended/root.tar
    fi

    docker import --change 'CMD ["/sbin/init"]' "$host_files" "$name" >/dev/null
}

# make_hosts PACKAGES HOST...
make_hosts() {
    local host
    make_image "$1"
    docker network create "$name" >/dev/null
    for host in "${@:2}"; do add_host "$host"; done
    for host in "${@:2}"; do wait_for_host "$host"; done
}

add_host() {
    docker run --detach --name "$name-$1" --hostname "$1" --network "$name" --network-alias "$1" --cgroupns private \
        --cap-add SYS_ADMIN --cap-add SYS_PTRACE --security-opt seccomp=unconfined --security-opt apparmor=unconfined \
        --tmpfs /run --stop-signal SIGRTMIN+3 "$name" >/dev/null
}

wait_for_host() { ssh "$1" 'until systemctl is-system-running --wait >/dev/null 2>&1; do sleep 0.2; done'; }

remove_containers() {
    docker ps -aq --filter "name=^$name-" | xargs -r docker rm -f >/dev/null 2>&1 || true
    docker network rm "$name" >/dev/null 2>&1 || true
    docker image rm -f "$name" >/dev/null 2>&1 || true
}

ssh() {
    local host=${1#root@}
    shift
    docker exec --interactive "$name-$host" sh -c "$*"
}
scp() { docker cp "$1" "$name-${2#root@}"; }

# Writes the commands below a heading of a document to the file section.sh: section FILE TITLE
section() {
    printf '\n--- %s\n' "$2"
    awk -v title="## $2" '/^## /{ours = $0 == title} /^```/{code = !code && /sh/; next} ours && code' "$1" >section.sh
    [ -s section.sh ] || fail "$1 has no commands under \"$2\""
}

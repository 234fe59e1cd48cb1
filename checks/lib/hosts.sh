# Hosts for tests: containers with systemd and this machine's release of Debian. Needs root and Docker.
# A script with `set -euo pipefail` reads this file in an empty folder, and calls `remove_hosts` at its end.
name=hearsay-$$

# Makes hosts with some packages, which are separated by commas: make_hosts PACKAGES HOST...
make_hosts() {
    local packages=$1 release host
    shift
    release=$(. /etc/os-release && echo "$VERSION_CODENAME")
    if ! command -v debootstrap >/dev/null; then
        apt-get update -qq || true
        apt-get download -qq debootstrap
        dpkg -x debootstrap_*.deb tools
        export DEBOOTSTRAP_DIR=$PWD/tools/usr/share/debootstrap PATH=$PATH:$PWD/tools/usr/sbin
    fi
    debootstrap --variant=minbase --include="systemd-sysv,libgcc-s1${packages:+,$packages}" "$release" root >debootstrap.log ||
        { tail debootstrap.log; exit 1; }
    # Each host draws its own.
    : >root/etc/machine-id
    echo 'quiet "2"; Dpkg::Use-Pty "0";' >root/etc/apt/apt.conf.d/quiet
    tar -C root --exclude='./var/cache/apt/archives/*.deb' --exclude='./var/lib/apt/lists/*' -c . |
        docker import --change 'CMD ["/sbin/init"]' - "$name" >/dev/null
    rm -rf root
    docker network create --label hearsay=1 "$name" >/dev/null
    for host in "$@"; do add_host "$host"; done
    for host in "$@"; do wait_for_host "$host"; done
}

add_host() {
    docker run --detach --name "$name-$1" --hostname "$1" --network "$name" --network-alias "$1" --label hearsay=1 --cgroupns private \
        --cap-add SYS_ADMIN --security-opt seccomp=unconfined --security-opt apparmor=unconfined --tmpfs /run --stop-signal SIGRTMIN+3 \
        "$name" >/dev/null
}

wait_for_host() { ssh "$1" 'until systemctl is-system-running --wait >/dev/null 2>&1; do sleep 0.2; done'; }

remove_hosts() {
    docker ps -aq --filter "name=^$name-" | xargs -r docker rm -f >/dev/null 2>&1 || true
    docker network rm "$name" >/dev/null 2>&1 || true
    docker image rm -f "$name" >/dev/null 2>&1 || true
}

ssh() {
    local host=${1#root@}
    shift
    docker exec --interactive "$name-$host" sh -c "$*"
}
scp() { docker cp --quiet "$1" "$name-${2#root@}"; }

fail() { printf 'FAILED %s\n' "$*"; exit 1; }

# Writes the commands below a heading of a document to the file section.sh: section FILE TITLE
section() {
    printf '\n--- %s\n' "$2"
    awk -v title="## $2" '/^## /{ours = $0 == title} /^```/{code = !code && /sh/; next} ours && code' "$1" >section.sh
    [ -s section.sh ] || fail "$1 has no commands under \"$2\""
}

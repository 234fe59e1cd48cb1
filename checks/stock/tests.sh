#!/usr/bin/env bash
# `cargo test --workspace` as an ordinary user, in a minimal Debian 12 with only Rust and a C compiler.
# It uses this machine's toolchain and build, and changes neither. Further arguments go to `cargo test`.
# programs: tests
# needs: namespaces apt:debootstrap
# minutes: 10
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"
umask 022
export root=$work/root work target cargo_home=${CARGO_HOME:-$HOME/.cargo}

# Runs in new namespaces. As their first process it adopts and reaps the daemons of the tests.
test_as_user() {
    local toolchain folder layer settings
    toolchain=$(rustc --print sysroot)
    ip link set lo up
    mount -t proc proc "$root/proc"
    mount --rbind /dev "$root/dev"
    # At the same paths, cargo finds its build up to date.
    for folder in "$toolchain" "$PWD"; do
        mkdir -p "$root$folder"
        mount --bind --read-only "$folder" "$root$folder"
    done
    chmod o+x "$root/root"
    for folder in "$target" "$cargo_home/registry"; do
        layer=$(mktemp -d -p "$work")
        mkdir -p "$root$folder" "$layer/changes" "$layer/work"
        mount -t overlay -o "lowerdir=$folder,upperdir=$layer/changes,workdir=$layer/work" overlay "$root$folder"
    done
    # Some crates have files that only their owner may read.
    find "$root$cargo_home/registry" ! -perm -o=r -exec chmod o+rX {} +
    # Cargo and the tests write there. A new owner makes the overlay copy a file, so the programs keep theirs.
    find "$root$target/debug" -maxdepth 2 \( -type d -o -name '.cargo-*lock' -o -name '*.d' \) -exec chown 1000 {} +
    chown 1000 "$root$target" "$root$cargo_home"
    mount -t tmpfs tmpfs "$root$target/tmp"
    # A build with other settings would begin anew.
    mapfile -t settings < <(env | grep -E '^(CARGO_PROFILE_|CARGO_INCREMENTAL=|RUSTFLAGS=)')
    chroot --userspec=tester "$root" env --ignore-environment --chdir="$PWD" "${settings[@]}" HOME=/home/tester \
        PATH="$toolchain/bin:/usr/local/bin:/usr/bin:/bin" CARGO_HOME="$cargo_home" CARGO_TARGET_DIR="$target" \
        CARGO_NET_OFFLINE=true cargo test --workspace --locked --no-fail-fast "$@"
}
export -f test_as_user

step 'a minimal Debian'
quietly unshare --mount debootstrap --variant=minbase --include=gcc,libc6-dev bookworm "$root" \
    "${DEBIAN_MIRROR:-http://deb.debian.org/debian}"
chroot "$root" useradd --create-home --uid 1000 tester
# Debian's installer writes this file, and debootstrap does not.
echo '127.0.0.1 localhost' >"$root/etc/hosts"

step 'the tests'
# The runner would count their notices as skips of this check.
# The watchdog stays outside, since the minimal Debian has no Python.
checks/lib/watchdog.py unshare --mount --net --pid --fork --kill-child --mount-proc \
    bash -euc 'test_as_user "$@"; exit' - "${@:2}" 2>&1 |
    tee "$work/log" | sed -u 's/^SKIPPED: /skipped as expected: /'
[ $# -gt 1 ] || grep -q '^SKIPPED: .* needs chromium' "$work/log" || fail 'no test says that it lacks a browser'

#!/usr/bin/env bash
# Type-checks for other systems. Nothing is linked or run: .ci/portability
# The standard library of a target that rustup has not installed is checked from its source, from conda-forge.
# shellcheck source=.ci/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/common.sh"

sysroot=$(rustc --print sysroot)
source=$sysroot/lib/rustlib/src/rust/library

need_source() {
    [ ! -d "$source" ] || return 0
    local version
    version=$(rustc --version | cut -d ' ' -f 2)
    source=$tools/rust-src-$version/lib/rustlib/src/rust/library
    [ -d "$source" ] || {
        command -v micromamba >/dev/null &&
            quietly micromamba create -y -p "$tools/rust-src-$version" -c conda-forge "rust-src=$version"
    }
}

# check TARGET CRATES_OF_STD CARGO_ARGUMENTS...
check() {
    local triple=$1 crates=$2 command=(cargo clippy --locked --quiet --target "$1" "${@:3}")
    step "$triple: ${*:3}"
    if [ -d "$sysroot/lib/rustlib/$triple" ]; then
        "${command[@]}" -- -D warnings
    elif need_source; then
        RUSTC_BOOTSTRAP=1 __CARGO_TESTS_ONLY_SRC_ROOT=$source "${command[@]}" "-Zbuild-std=$crates" -- -D warnings
    else
        skip "$triple needs 'rustup target add $triple', or micromamba"
    fi
}

check thumbv7em-none-eabihf core,alloc -p gossip-core --features keyring,typed
for triple in aarch64-apple-darwin x86_64-pc-windows-msvc; do
    check "$triple" std -p gossip-node --all-features --lib --examples --test portable
done
# ring and SQLite compile C even for a check.
if apt_install arm-linux-gnueabihf-gcc gcc-arm-linux-gnueabihf &&
    { [ -d /usr/arm-linux-gnueabihf/include/sys ] || apt_install arm-headers libc6-dev-armhf-cross; }; then
    check armv7-unknown-linux-gnueabihf std -p hearsay-cli
else
    skip '32-bit ARM needs gcc-arm-linux-gnueabihf and libc6-dev-armhf-cross'
fi

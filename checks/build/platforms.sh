#!/usr/bin/env bash
# Type-checks for other systems. Nothing is linked or run.
# The standard library of a target that rustup has not installed is checked from its source, from conda-forge.
# reads: package:hearsay-cli tests:gossip-node/tests/portable tests:gossip-node/examples/
# reads: clippy.toml */clippy.toml
# minutes: 10
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"

# RUSTC_BOOTSTRAP reruns build scripts, so in a shared folder the tests would have to be compiled again.
export CARGO_TARGET_DIR=$target/platforms
sysroot=$(rustc --print sysroot)
source=$sysroot/lib/rustlib/src/rust/library

need_source() {
    [ ! -d "$source" ] || return 0
    local package
    package=rust-src=$(rustc --version | cut -d ' ' -f 2)
    command -v micromamba >/dev/null || return
    provide "conda:$package"
    source=$(tool_folder conda "$package")/lib/rustlib/src/rust/library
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
# The feature tls is left out, because ring needs the C headers of the system.
portable_features=dns-srv,http,long-messages,serf
for triple in aarch64-apple-darwin x86_64-pc-windows-msvc; do
    check "$triple" std -p gossip-node --features "$portable_features" --lib --examples --test portable
done
# ring and SQLite compile C even for a check.
if apt_install arm-linux-gnueabihf-gcc gcc-arm-linux-gnueabihf &&
    apt_install /usr/arm-linux-gnueabihf/include/sys libc6-dev-armhf-cross; then
    check armv7-unknown-linux-gnueabihf std -p hearsay-cli
else
    skip '32-bit ARM needs gcc-arm-linux-gnueabihf and libc6-dev-armhf-cross'
fi

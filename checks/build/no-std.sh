#!/usr/bin/env bash
# gossip-core links and delivers an event without std, on x86_64 Linux.
# reads: package:gossip-core gossip-core/no-std-proof
# minutes: 1
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"

triple=x86_64-unknown-linux-gnu
export CARGO_TARGET_DIR=$target/no-std-proof
export RUSTFLAGS='-C link-arg=-nostartfiles -C link-arg=-nostdlib -C link-arg=-static'
RUSTFLAGS+=' -C target-feature=+crt-static -C relocation-model=static'

cd gossip-core/no-std-proof
for features in '' keyring; do
    step "with ${features:-no feature}"
    cargo build --quiet --target "$triple" --features "$features"
    "$CARGO_TARGET_DIR/$triple/debug/no-std-proof"
done

#!/usr/bin/env bash
# The state beside chitchat.
# reads: benches/chitchat package:gossip-node clippy.toml
# minutes: 4
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"

chitchat=(--manifest-path benches/chitchat/Cargo.toml --target-dir "$target/chitchat" --locked --quiet)
cargo clippy "${chitchat[@]}" -- -D warnings
cargo run --release "${chitchat[@]}"

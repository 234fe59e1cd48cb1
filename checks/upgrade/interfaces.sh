#!/usr/bin/env bash
# The examples and the Rust in the user docs of the previous release compile with today's gossip-core and gossip-node.
# reads: package:gossip-node
# minutes: 2
# shellcheck source=checks/upgrade/releases.sh
. "$(dirname "${BASH_SOURCE[0]}")/releases.sh"

check_out "$previous" "$work/release"
mapfile -t pages < <(grep -rl --include='*.md' '^```rust' "$work/release")
pages+=("$work/release/gossip-core/docs/guide.md")

# A user's crate, which has the examples as its own, and each page as the documentation of a module.
mkdir -p "$work"/user/{src,examples}
cd "$work/user"
cp -R ../release/gossip-{core,node}/examples/* examples
cp "$repository"/{Cargo.lock,rust-toolchain.toml} .
cat >Cargo.toml <<END
[package]
name = "user"
edition = "2024"

[workspace]

[dependencies]
axum = { version = "0.8", default-features = false, features = ["http1", "tokio"] }
bytes = "1"
futures-util = { version = "0.3", default-features = false, features = ["alloc"] }
getrandom = { version = "0.4", features = ["std"] }
gossip-core = { path = "$repository/gossip-core", features = ["keyring", "typed"] }
gossip-node = { path = "$repository/gossip-node" }
tokio = { version = "1", features = ["macros", "net", "rt-multi-thread", "signal", "test-util", "time"] }

[profile.dev]
debug = false
END
for number in "${!pages[@]}"; do
    # These blocks bind fixed addresses, so they are only compiled. Those of the core's guide have no tag, and run too.
    sed 's/^```rust$/&,no_run/' "${pages[number]}" >"src/page_$number.md"
    echo "#[doc = include_str!(\"page_$number.md\")] pub mod page_$number {}" >>src/lib.rs
done

step "the examples of $previous"
cargo build --quiet --examples

step "the docs of $previous"
cargo test --quiet --doc | tee "$work/tests"
grep -q '^test result: ok\. 8 passed' "$work/tests" || fail 'not all eight blocks were compiled'

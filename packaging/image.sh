#!/usr/bin/env bash
# Builds the agent's container image: packaging/image.sh [NAME]
set -euo pipefail
name=${1:-hearsay}
cd -P "$(dirname "${BASH_SOURCE[0]}")/.."
target=${CARGO_TARGET_DIR:-target}
cargo build --release --locked -p hearsay-cli --target-dir "$target"
program=$target/release/hearsay
context=$(mktemp -d)
trap 'rm -rf "$context"' EXIT
mkdir "$context/root" "$context/run"
cp "$program" "$context/root/"
mapfile -t libraries < <(ldd "$program" | grep -o '/[^ ]*')
cp --dereference --parents --target-directory="$context/root" "${libraries[@]}"
packaging/notices.sh hearsay-cli "$program" "${libraries[@]}" |
    install -Dm 644 /dev/stdin "$context/root/usr/share/doc/hearsay/copyright"
version=$("$program" --version | cut -d' ' -f2)
docker build --quiet --label "org.opencontainers.image.version=$version" --file docker/Dockerfile.agent \
    --tag "$name" "$context"

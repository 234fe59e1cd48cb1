#!/usr/bin/env bash
# The Rust interfaces and features of the releases are still there.
# programs: releases
# needs: crate:cargo-semver-checks@0.51.0
# minutes: 8
# shellcheck source=checks/compat/releases.sh
. "$(dirname "${BASH_SOURCE[0]}")/releases.sh"

# Only other crates of the workspace use these.
internal=(hearsay_base hearsay_host server_base test_support)

for release in "${releases[@]}"; do
    old=$1/$release mixed=$work/$release
    for api in "$old"/api/*.json; do
        crate=$(basename "$api" .json)
        [[ " ${internal[*]} " != *" $crate "* ]] || continue
        step "the interface of $crate against $release"
        cargo semver-checks --release-type minor --baseline-rustdoc "$api" --current-rustdoc "$1/new/api/${api##*/}"
    done
    lost=$(comm -23 "$old/features" "$1/new/features")
    [ -z "$lost" ] || fail "these features of $release are gone: $lost"

    # cargo-semver-checks does not compare the types of fields, arguments and results.
    step "the examples and integration tests of $release compile against today's libraries"
    mkdir "$mixed"
    tar -xmf "$1/new.tar" -C "$mixed"
    for folder in "$old"/source/{*,peers/*}/{examples,tests}; do
        [ -d "$folder" ] || continue
        rm -rf "${mixed:?}/${folder#"$old/source/"}"
        cp -R "$folder" "$mixed/${folder#"$old/source/"}"
    done
    [ ! -d "$old/source/released" ] || cp "$old"/source/released/*.rs "$mixed/released"
    quietly cargo check --manifest-path "$mixed/Cargo.toml" --locked --workspace \
        --all-features --examples --test '*'
done

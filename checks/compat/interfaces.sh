#!/usr/bin/env bash
# The Rust interfaces and features of the releases are still there.
# programs: releases
# needs: crate:cargo-semver-checks@0.51.0
# minutes: 13
# shellcheck source=checks/compat/releases.sh
. "$(dirname "${BASH_SOURCE[0]}")/releases.sh"

# Only other crates of the workspace use these.
internal=(hearsay_base hearsay_host home_core server_base test_support)

# Creates a workspace with today's libraries and a release's examples and tests: mix TODAY.tar RELEASE_SOURCE FOLDER
mix() {
    local old=$2 mixed=$3 manifests manifest folder
    mkdir "$mixed"
    tar -xmf "$1" -C "$mixed"

    # Tests have been moved and merged since. Without today's declarations of them, Cargo finds the release's by itself.
    mapfile -t manifests < <(find "$mixed" -name Cargo.toml -not -path '*/tests/*')
    for manifest in "${manifests[@]}"; do
        rm -rf "${manifest%/*}/tests"
        sed -i -e '/^autotests *=/d' -e '/^\[\[test\]\]/,/^$/d' "$manifest"
    done

    # The helpers of the tests are not a public interface, so they come from the release too.
    for folder in "$old"/{*,peers/*}/{examples,tests} "$old/checks/support/src"; do
        [ -d "$folder" ] || continue
        rm -rf "${mixed:?}/${folder#"$old/"}"
        cp -R "$folder" "$mixed/${folder#"$old/"}"
    done
    [ ! -d "$old/released" ] || cp "$old"/released/*.rs "$mixed/released"

    # Nor are the internal crates, one function of which the tests of 0.1.3 call by its former name.
    find "$mixed" -name '*.rs' -path '*/tests/*' \
        -exec sed -i 's/server_base::certificate::provider(/server_base::certificate::crypto_provider(/' {} +
}

for release in "${releases[@]}"; do
    old=$1/$release
    name=$(release_name "$release")
    for api in "$old"/api/*.json; do
        crate=$(basename "$api" .json)
        [[ " ${internal[*]} " != *" $crate "* ]] || continue
        step "the interface of $crate against $name"
        # The kind of release is given, so that no change of the version number can make a break acceptable.
        cargo semver-checks --release-type minor --baseline-rustdoc "$api" --current-rustdoc "$1/new/api/${api##*/}"
    done
    lost=$(comm -23 "$old/features" "$1/new/features")
    [ -z "$lost" ] || fail "these features of $name are gone: $lost"

    # cargo-semver-checks does not compare the types of fields, arguments and results.
    step "the examples and integration tests of $name compile against today's libraries"
    mix "$1/new.tar" "$old/source" "$work/$release"
    quietly cargo check --manifest-path "$work/$release/Cargo.toml" --locked --workspace \
        --all-features --examples --test '*'
done

#!/usr/bin/env bash
# Compares the working tree with released commits: Rust interfaces, and programs of both in one installation.
# See docs/compatibility.md.
# shellcheck source=.ci/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/common.sh"

releases=(5318529 a4a1164)

for release in "${releases[@]}"; do
    git cat-file -e "$release^{commit}" || fail "this clone lacks commit $release: run git fetch --unshallow"
done

step 'tools'
apt_install jq jq || fail 'jq is missing; on Debian: apt-get install jq'
need_serf
cargo_install cargo-semver-checks 0.51.0

# All versions are built in one folder, so that they share their dependencies. Cargo tells them apart only by
# modification times, so each is unpacked with new ones (tar -m) right before its build.
export CARGO_TARGET_DIR=$target/compat CARGO_PROFILE_DEV_DEBUG=false CARGO_INCREMENTAL=0
# Only rustdoc's JSON needs this, but each change of it rebuilds all procedural macros and their users.
export RUSTC_BOOTSTRAP=1

# Builds the sources in the archive on standard input. Leaves the programs, `features` and `api/*.json` in FOLDER.
build() (
    mkdir -p "$1/source" "$1/api"
    cd "$1/source"
    tar -xm
    programs=(hearsay)
    [ ! -d home ] || programs+=(hearsay-home)
    cargo build --locked --quiet --workspace "${programs[@]/#/--bin=}"
    cp "${programs[@]/#/$CARGO_TARGET_DIR/debug/}" ..
    # One run for the workspace. On its own, cargo-semver-checks compiles the dependencies of each library separately.
    rm -rf "$CARGO_TARGET_DIR/doc"
    export RUSTDOCFLAGS='-Zunstable-options --output-format=json --document-private-items --document-hidden-items'
    quietly cargo doc --locked --workspace --lib --all-features --no-deps
    cp "$CARGO_TARGET_DIR"/doc/*.json ../api
    # This crate is internal.
    rm -f ../api/server_base.json
    cargo tree --locked --workspace --all-features --depth 0 --format '{f} {p}' |
        awk '/^[^ ]/ { for (n = split($1, names, ","); n > 0; n--) print $2 "/" names[n] }' | sort -u >../features
)

# A release never changes, so its build is kept for as long as the compiler and the recipe stay. Its sources
# must be built outside the target folder: Cargo would go on checking their times in place of the next version's.
built=$CARGO_TARGET_DIR/releases-$({ rustc --version; declare -f build; } | cksum | cut -d' ' -f1)
for release in "${releases[@]}"; do
    [ ! -e "$built/$release.tar" ] || continue
    step "building $release"
    git archive -o "$work/release.tar" "$release"
    build "$work/$release" <"$work/release.tar"
    mkdir -p "$built"
    tar -cf "$built/partial" -C "$work" "$release"
    mv "$built/partial" "$built/$release.tar"
done

step 'building the working tree'
git ls-files -z --cached --others --exclude-standard | tar -cf "$work/new.tar" --null --ignore-failed-read -T -
build "$work/new" <"$work/new.tar"

for release in "${releases[@]}"; do
    old=$work/$release mixed=$work/$release/mixed
    [ -d "$old" ] || tar -xf "$built/$release.tar" -C "$work"
    for api in "$old"/api/*.json; do
        step "the interface of $(basename "$api" .json) against $release"
        cargo semver-checks --release-type minor --baseline-rustdoc "$api" --current-rustdoc "$work/new/api/${api##*/}"
    done
    lost=$(comm -23 "$old/features" "$work/new/features")
    [ -z "$lost" ] || fail "these features of $release are gone: $lost"

    # cargo-semver-checks does not compare the types of fields, arguments and results.
    step "the examples and integration tests of $release compile against today's libraries"
    mkdir "$mixed"
    tar -xmf "$work/new.tar" -C "$mixed"
    for folder in "$old"/source/{*,peers/*}/{examples,tests}; do
        [ -d "$folder" ] || continue
        rm -rf "${mixed:?}/${folder#"$old/source/"}"
        cp -R "$folder" "$mixed/${folder#"$old/source/"}"
    done
    [ ! -d "$old/source/released" ] || cp "$old"/source/released/*.rs "$mixed/released"
    quietly cargo check --manifest-path "$mixed/Cargo.toml" --locked --workspace \
        --all-features --examples --test '*'

    step "the programs of $release with today's"
    .ci/mixed-versions "$old/hearsay" "$work/new/hearsay"
    if [ "$release" = 5318529 ]; then
        HEARSAY_RELEASED=$old/hearsay .ci/field "$work/new/hearsay" released
    else
        HEARSAY_RELEASED=$old/hearsay-home python3 -B home/checks/mixed.py "$work/new/hearsay-home"
        if has_docker; then
            step "Redis services that $release added, and an update of its agent"
            HEARSAY_RELEASED=$old/hearsay .ci/services/replicas.sh "$work/new/hearsay"
            HEARSAY_RELEASED=$old/hearsay .ci/updates/apt.sh "$work/new/hearsay" own
        else
            skip "the services and the package of $release need root and a Docker engine"
        fi
    fi
done

# shellcheck shell=bash
# Builds the releases and the working tree, in FOLDER/RELEASE and FOLDER/new: bash build.sh FOLDER
# shellcheck source=checks/compat/releases.sh
. "$(dirname "${BASH_SOURCE[0]}")/releases.sh"

for release in "${releases[@]}"; do
    git cat-file -e "$release^{commit}" || fail "this clone lacks commit $release: run git fetch --unshallow"
done

# Builds the sources in the archive on standard input. Leaves the programs, `features` and `api/*.json` in FOLDER.
build() (
    mkdir -p "$1/source" "$1/api"
    cd "$1/source"
    tar -xm
    # With the same profiles, all versions share the builds of their dependencies. The profiles end the manifest.
    sed -i '/^\[profile/,$d' Cargo.toml
    sed -n '/^\[profile/,$p' "$repository/Cargo.toml" >>Cargo.toml
    programs=(hearsay)
    [ ! -d home ] || programs+=(hearsay-home)
    cargo build --locked --quiet --workspace "${programs[@]/#/--bin=}"
    cp "${programs[@]/#/$CARGO_TARGET_DIR/debug/}" ..
    # One run for the workspace. On its own, cargo-semver-checks compiles the dependencies of each library separately.
    rm -rf "$CARGO_TARGET_DIR/doc"
    export RUSTDOCFLAGS='-Zunstable-options --output-format=json --document-private-items --document-hidden-items'
    quietly cargo doc --locked --workspace --lib --all-features --no-deps
    cp "$CARGO_TARGET_DIR"/doc/*.json ../api
    cargo tree --locked --workspace --all-features --depth 0 --format '{f} {p}' |
        awk '/^[^ ]/ { for (n = split($1, names, ","); n > 0; n--) print $2 "/" names[n] }' | sort -u >../features
)

# A release never changes, so its build is kept for as long as the compiler and the recipe stay. Its sources
# must be built outside the target folder: Cargo would go on checking their times in place of the next version's.
built=$CARGO_TARGET_DIR/releases-$({ rustc --version; declare -f build; } | cksum | cut -d' ' -f1)
for release in "${releases[@]}"; do
    [ ! -e "$built/$release.tar" ] || continue
    step "building $(release_name "$release")"
    git archive -o "$work/release.tar" "$release"
    build "$work/$release" <"$work/release.tar"
    mkdir -p "$built"
    tar -cf "$built/partial" -C "$work" "$release"
    mv "$built/partial" "$built/$release.tar"
done

step 'building the working tree'
mkdir "$1"
git ls-files -z --cached --others --exclude-standard | tar -cf "$1/new.tar" --null --ignore-failed-read -T -
build "$1/new" <"$1/new.tar"
for release in "${releases[@]}"; do tar -xf "$built/$release.tar" -C "$1"; done

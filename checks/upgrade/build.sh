# shellcheck shell=bash
# Makes PATH a link to a folder with RELEASE/hearsay and RELEASE/hearsay-home for each release: bash build.sh PATH
# shellcheck source=checks/upgrade/releases.sh
. "$(dirname "${BASH_SOURCE[0]}")/releases.sh"

# Leaves debug builds of a release's programs in a folder: build RELEASE FOLDER
build() (
    check_out "$1" "$work/$1"
    cd "$work/$1"

    # With the same profiles, the releases share the builds of their dependencies. The profiles end the manifest.
    sed -i '/^\[profile/,$d' Cargo.toml
    git -C "$repository" show "${commits[$previous]}:Cargo.toml" | sed -n '/^\[profile/,$p' >>Cargo.toml

    cargo build --locked --quiet --workspace --bin hearsay --bin hearsay-home --target-dir "$work/target"
    install -D -t "$2" "$work"/target/debug/{hearsay,hearsay-home}
)

# A release never changes, so its programs are kept for as long as the commits and the recipe stay.
built=$target/releases/$(declare -p commits | cat - <(declare -f build) | cksum | cut -d' ' -f1)
if [ ! -e "$built" ]; then
    for release in "$previous" "$refused"; do
        step "building $release"
        build "$release" "$built.partial/$release"
    done
    mv "$built.partial" "$built"
fi
ln -s "$built" "$1"

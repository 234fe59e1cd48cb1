# shellcheck shell=bash
# Creates a member's data. Its tablespaces lie outside the storage, at paths that the user has chosen. The data
# links to each such *location* from `pg_tblspc`. There the tables are in one folder, whose name begins with `PG_`.
# shellcheck source=control/server/stacks/postgres/stakes.sh
. "$HEARSAY_STACK/stakes.sh"

# Incomplete data never gets the name from which a server would start.
PARTIAL=$DATA.partial
# For each tablespace of the new data, the new folder within its location into which it is copied.
STAGED=()
trap 'rm -rf "$PARTIAL" "${STAGED[@]}"' EXIT

# Runs a command that creates the data in the folder which is its last argument: create_data COMMAND...
create_data() {
    local output
    # The last line becomes the reason of a failure, and PostgreSQL's tools end with news of their clean-up.
    if ! output=$("$@" "$PARTIAL" 2>&1); then
        echo "$output" >&2
        fail "$(grep -m 1 -E 'error:|FATAL:' <<<"$output" || echo "${1##*/} has failed")"
    fi

    set_tablespaces_aside
    place_tablespaces
    rm -f "$SYNCHRONY"
    mv "$PARTIAL" "$DATA"
    STAGED=()
}

# Appends a new folder to STAGED, since pg_basebackup needs an empty one: stage_tablespace LOCATION
stage_tablespace() {
    local folder
    [ -d "$1" ] || mkdir -p "$1" 2>/dev/null || true
    folder=$(mktemp -d "$1/copy-XXXXXX" 2>/dev/null) ||
        fail "the primary has a tablespace in $1: create that folder on this host, for the user $(id -un)"
    STAGED+=("$folder")
}

# Moves the tablespaces of the data that was set aside last into a folder of the same name within their locations, and
# corrects the links, so that this data stays complete.
set_tablespaces_aside() {
    local aside='' folder link location tables target
    for folder in "$HEARSAY_STORAGE"/set-aside-*; do
        if [[ -e $folder/data/PG_VERSION && (-z $aside || $folder -nt $aside) ]]; then aside=$folder; fi
    done
    [ -n "$aside" ] || return 0

    for link in "$aside"/data/pg_tblspc/*; do
        location=$(readlink "$link") || continue
        tables=("$location/PG_$(cat "$aside/data/PG_VERSION")"_*)
        [[ -d ${tables[0]} && ${location##*/} != set-aside-* ]] || continue
        # Tables that have changed since then belong to another server.
        [ -z "$(find "${tables[@]}" -cnewer "$aside" -print -quit)" ] || continue

        target=$(mktemp -d "$location/${aside##*/}-XXXXXX")
        mv "${tables[@]}" "$target"
        ln -sfn "$target" "$link"
        echo "its tablespace in $location is set aside in $target"
    done
}

# Moves each staged tablespace up into its location. If unknown tables are in the way, both stay where they are.
place_tablespaces() {
    local link folder location tables
    for link in "$PARTIAL"/pg_tblspc/*; do
        folder=$(readlink "$link") || continue
        location=${folder%/*}
        tables=("$folder"/PG_*)

        if [ -e "$location/${tables[0]##*/}" ]; then
            echo "$location has the tables of another server, so this member's are in $folder"
        else
            mv "${tables[@]}" "$location"
            ln -sfn "$location" "$link"
            rmdir "$folder"
        fi
        sync "$location" "${link%/*}"
    done
}

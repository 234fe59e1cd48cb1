#!/usr/bin/env bash
# Prints the licences and copyright notices of everything in a program, and of system files that are shipped with it.
#
#   packaging/notices.sh PACKAGE[,PACKAGE...] PROGRAM [SYSTEM_FILE...]
#
# PROGRAM is a build of the cargo package PACKAGE, for this machine and with its default features. The script compiles
# and downloads nothing. What it cannot find, for example without cargo, it names in a warning and under "INCOMPLETE".
#
# The notices come from the linked crates with their C code and JavaScript, from Rust's standard library, and from the
# Debian packages of the system files. So it needs the crates from `cargo fetch`, a toolchain from rustup, and dpkg. For
# a crate without a licence file, it gives the declared licence and the authors.
set -euo pipefail
export LC_ALL=C
if [ $# -lt 2 ] || [ ! -f "$2" ]; then
    echo "usage: $0 PACKAGE[,PACKAGE...] PROGRAM [SYSTEM_FILE...]" >&2
    exit 2
fi
IFS=, read -ra packages <<<"$1"
program=$(realpath -- "$2")
shift 2
repository=$(dirname "$(dirname "$(realpath "${BASH_SOURCE[0]}")")")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cargo=${CARGO:-cargo}
missing=()
declare -A printed=()

heading() { printf '\n======== %s\n' "$*"; }

# Prints a file, or refers to an earlier one with the same text: text TITLE FILE
text() {
    local content
    content=$(<"$2")
    if [ -n "${printed[.$content]:-}" ]; then
        printf '\n---- %s: the same text as %s\n' "$1" "${printed[.$content]}"
    else
        printed[.$content]=$1
        printf '\n---- %s\n\n%s\n' "$1" "$content"
    fi
}

# Lists the files of a crate that can be part of a program. The folder `contrib` is that of zstd.
sources() {
    find "$1" -mindepth 1 -type d \( -name tests -o -name examples -o -name benches -o -name fuzz -o -name target \
        -o -name contrib \) -prune -o -xtype f -printf '%P\n' | sort
}

licence_files() {
    grep -iE '(licen[cs]e|copying|copyright|notice|authors)[^/]*$' | grep -vE '\.(rs|c|h|py|sh|js|json|toml)$' || true
}

# Prints the distinct copyright lines of the files that standard input names: copyright_lines FOLDER
copyright_lines() {
    { env -C "$1" xargs -r -d '\n' grep -hIioE 'copyright +(\(c\)|©|[0-9]{4}).*' || true; } |
        sed -E 's/[[:space:]*/]+$//' | sort -u | sed 's/^/  /'
}

# Prints the notices of a crate: crate NAME LICENCE FOLDER [own]
crate() {
    local name=$1 licence=$2 folder=$3 all files file
    all=$(sources "$folder")
    files=$(licence_files <<<"$all")
    if grep -qE '\.(c|cc|cpp|S)$' <<<"$all"; then
        grep -E '\.(c|cc|cpp|h|S)$' <<<"$all" | copyright_lines "$folder" |
            sed '1i Copyright lines in its C and assembly sources:'
    fi
    # SQLite has its dedication to the public domain only at the top of its sources.
    if [ -f "$folder/sqlite3/sqlite3.h" ]; then
        sed '/^\*\*\*/Q' "$folder/sqlite3/sqlite3.h" >"$work/sqlite"
        text "$name, SQLite" "$work/sqlite"
    fi
    if [ -z "${4:-}" ] && ! grep -qiE '^[^/]*(licen|copying)[^/]*$' <<<"$files"; then
        echo 'The crate is published without a licence file. Its authors, and the copyright lines in its sources:'
        sed -n '/^authors = /,/\]$/{p;/\]$/q}' "$folder/Cargo.toml" | sed -n 's/[^"]*"\([^"]*\)"[^"]*/  \1/gp'
        copyright_lines "$folder" <<<"$all"
        if [[ $licence =~ ^(MIT|Apache-2\.0)(( OR |/)(MIT|Apache-2\.0))?$ ]]; then
            echo 'The standard terms of the licence that it declares are those printed for Hearsay above.'
        else
            missing+=("$name ($licence), which is published without a licence text")
        fi
    fi
    while read -r file; do
        [ -z "$file" ] || text "$name, $file" "$folder/$file"
    done <<<"$files"
}

# Prints the folder of a crate from a registry: folder_of NAME VERSION
folder_of() {
    local folder
    for folder in "${CARGO_HOME:-$HOME/.cargo}"/registry/src/*/"$1-$2"; do
        [ ! -d "$folder" ] || { echo "$folder" && return; }
    done
    # Vendored sources. This is not the first choice, since it needs the dependencies of the whole workspace.
    [ -e "$work/folders" ] || in_repository "$cargo" metadata --frozen --format-version 1 2>/dev/null |
        grep -oP '"manifest_path":"\K[^"]*(?=/Cargo.toml")' >"$work/folders" || true
    while read -r folder; do
        [[ $folder != */"$1-$2" && $folder != */"$1" ]] || ! grep -qxF "version = \"$2\"" "$folder/Cargo.toml" ||
            { echo "$folder" && return; }
    done <"$work/folders"
    return 1
}

in_repository() (cd "$repository" && RUSTUP_AUTO_INSTALL=0 "$@" </dev/null)

crates() {
    local name version origin licence url folder unknown
    # Build scripts and procedural macros run in the compiler, and are not linked.
    if ! in_repository "$cargo" tree --frozen "${packages[@]/#/--package=}" --edges normal,no-proc-macro \
        --prefix none --color never --format '{p}|{l}|{r}' >"$work/tree" 2>"$work/error"; then
        missing+=('the crates, C code and JavaScript in the program: listing them needs cargo, after "cargo fetch"')
        [ -z "$(type -P "$cargo")" ] || cat "$work/error" >&2
        return
    fi
    sed 's/ (\*)$//; /^$/d' "$work/tree" | sort -u >"$work/crates"
    while IFS='|' read -r name licence url; do
        read -r name version origin <<<"$name"
        version=${version#v}
        echo "$name-$version" >>"$work/listed"
        heading "$name $version"
        echo "Licence: $licence"
        [ -z "$url" ] || echo "Repository: $url"
        if [[ $origin == "($repository/"* ]]; then
            crate "$name $version" "$licence" "${origin:1:-1}" own
        elif [[ $origin == '(/'* ]]; then
            crate "$name $version" "$licence" "${origin:1:-1}"
        elif folder=$(folder_of "$name" "$version"); then
            crate "$name $version" "$licence" "$folder"
        else
            missing+=("$name $version, whose sources were not found")
        fi
    done <"$work/crates"
    # The locations of panics name many of a program's crates, and so reveal a build from other sources.
    unknown=$(grep -aoP 'registry/src/[\w.-]+/\K[\w.+-]+(?=/)' "$program" | sort -u | grep -vxFf "$work/listed") || true
    [ -z "$unknown" ] ||
        missing+=("crates of a program that was built from other sources or features, among them ${unknown//$'\n'/, }")
}

standard_library() {
    local folder name
    folder=$(in_repository rustc --print sysroot 2>/dev/null)/share/doc/rust || true
    heading 'The Rust standard library'
    printf '%s\n' 'Licence: MIT OR Apache-2.0' 'Copyright: The Rust Project Developers'
    # The toolchain's list omits these.
    echo 'For backtraces it links addr2line, object, miniz_oxide and adler2 (Apache-2.0), and memchr (Unlicense).'
    if [ ! -f "$folder/COPYRIGHT-library.html" ]; then
        missing+=("parts of Rust's standard library: their notices come with a toolchain from rustup")
        return
    fi
    sed -E -e 's/<[^>]*>//g; s/^ +//; s/&#34;/"/g; s/&#60;/</g; s/&#62;/>/g' -e "s/&#39;/'/g" -e 's/&#38;/\&/g' \
        "$folder/COPYRIGHT-library.html" | cat -s >"$work/library"
    text "$(in_repository rustc --version), for all targets" "$work/library"
    # That file only names these.
    for name in Unicode-3.0 LLVM-exception; do
        [ ! -f "$folder/licenses/$name.txt" ] || text "Rust, $name" "$folder/licenses/$name.txt"
    done
}

# Prints the Debian package of a file. dpkg may know it with or without /usr, which is merged.
owner() {
    local real
    real=$(realpath -m -- "$1")
    { dpkg-query --search "$real" "${real#/usr}" 2>/dev/null || true; } | sed -n '/diversion /!{s/[,:]\? .*//p;q}'
}

system_files() {
    local file name unowned=()
    : >"$work/owners"
    for file; do
        name=$(owner "$file")
        if [ -f "/usr/share/doc/${name%:*}/copyright" ]; then echo "$name" >>"$work/owners"; else unowned+=("$file"); fi
    done
    [ ${#unowned[@]} = 0 ] || missing+=("system files without a Debian package's copyright file: ${unowned[*]}")
    while read -r name; do
        heading "System package ${name%:*}"
        # shellcheck disable=SC2016 # These are fields of dpkg.
        dpkg-query --show --showformat 'Source package: ${source:Package} ${source:Version}\n' "$name"
        text "${name%:*}, copyright" "/usr/share/doc/${name%:*}/copyright"
        cat "/usr/share/doc/${name%:*}/copyright" >>"$work/system"
    done < <(sort -u "$work/owners")
    [ -e "$work/system" ] || return 0
    heading 'Licences that the system packages refer to'
    for file in /usr/share/common-licenses/*; do
        ! grep -qF "$file" "$work/system" || text "$file" "$file"
    done
}

{
    heading Hearsay
    echo 'Licence: MIT OR Apache-2.0'
    for file in LICENSE-MIT LICENSE-APACHE; do
        if [ -f "$repository/$file" ]; then text "Hearsay, $file" "$repository/$file"; else missing+=("$file"); fi
    done
    crates
    standard_library
    system_files "$@"
} >"$work/notices"

echo "Licences and copyright notices for ${packages[*]}, and for the software of others in it."
if [ ${#missing[@]} != 0 ]; then
    printf '\nINCOMPLETE. This file does not cover:\n'
    printf -- '- %s\n' "${missing[@]}"
    printf 'warning: the licence notices do not cover %s\n' "${missing[@]}" >&2
fi
cat "$work/notices"

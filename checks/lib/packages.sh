# shellcheck shell=bash disable=SC2154
# Provides what checks need. Part of common.sh.

# Tools are kept beside the build products, so that `cargo clean` removes them.
tools=$target/tools
# Downloads and what is made of them last for a day, since they must match the lists of apt.
cache=$tools/cache/$(date -u +%F)
export PATH=$tools/bin:$PATH:/usr/sbin:/sbin

has_docker() { [ "$(id -u)" = 0 ] && docker info >/dev/null 2>&1; }

# Even root may not be allowed to create namespaces, for example in a container.
has_namespaces() {
    [ "$(id -u)" = 0 ] && unshare --net --mount --pid --fork --mount-proc true 2>/dev/null && apt_install ip iproute2
}

# Provides each need, or ends the script as skipped. checks/README.md lists the needs: provide NEED...
provide() {
    local need value
    for need; do
        value=${need#*:}
        case $need in
            root) [ "$(id -u)" = 0 ] || lacks root ;;
            docker) has_docker || lacks 'root and a Docker engine' ;;
            namespaces) has_namespaces || lacks 'root, and the right to create namespaces' ;;
            apt:*) from_apt "${value%=*}" "${value#*=}" ;;
            deb:*) from_debian "${value%=*}" "${value#*=}" ;;
            conda:*) from_conda "$value" ;;
            pip:*) from_pip "$value" ;;
            crate:*) from_crate "$value" ;;
            *) fail "unknown need '$need'; checks/README.md lists them" ;;
        esac
    done
}

lacks() {
    skip "needs $1"
    exit
}

# Runs a command while no other check runs one with the same name: locked NAME COMMAND...
locked() {
    mkdir -p "$tools/locks"
    { flock 9 && "${@:2}" 9>&-; } 9>"$tools/locks/$1"
}

# Fills the folder $cache/NAME unless it exists. The command runs in that folder: cached NAME COMMAND...
cached() {
    mkdir -p "$cache" "$tools/locks"
    find "${cache%/*}" -mindepth 1 -maxdepth 1 -mtime +1 -exec rm -rf {} + 2>/dev/null || true
    # `locked` would turn `set -e` off for the command.
    (
        flock 9
        [ ! -e "$cache/$1" ] || exit 0
        rm -rf "$cache/$1.partial"
        mkdir "$cache/$1.partial"
        cd "$cache/$1.partial" || exit
        "${@:2}"
        mv "$cache/$1.partial" "$cache/$1"
    ) 9>"$tools/locks/cache-$1"
}

# ---- Debian ----

# Only root can update the lists. Those of a developer's machine are usually recent enough.
update_lists() {
    [ "$(id -u)" = 0 ] || return 0
    local lists=/var/lib/apt/lists
    if [ -n "$(find "$lists" -maxdepth 0 -mmin -60)" ] && compgen -G "$lists/*Packages*" >/dev/null; then return; fi
    locked apt quietly apt-get update || true
}

# Installs a package unless a command or file exists. Fails if that is not possible: apt_install COMMAND PACKAGE
apt_install() {
    command -v "$1" >/dev/null || [[ $1 == /* && -e $1 ]] || {
        [ "$(id -u)" = 0 ] && update_lists && DEBIAN_FRONTEND=noninteractive locked apt \
            quietly apt-get -o DPkg::Lock::Timeout=600 install -y --no-install-recommends "$2"
    }
}

# Only a machine that cannot install packages may lack one: from_apt COMMAND PACKAGE
from_apt() {
    ! apt_install "$@" || return 0
    if [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null; then fail "cannot install the package $2"; fi
    lacks "$1: install the package $2"
}

# Unpacks packages into a folder, since installing them could start daemons: unpack FOLDER PACKAGE...
unpack() {
    local downloads file
    update_lists
    downloads=$(mktemp -d -p "$work")
    (cd "$downloads" && quietly apt-get download "${@:2}") || fail "cannot download ${*:2}"
    mkdir -p "$1"
    for file in "$downloads"/*.deb; do dpkg-deb --extract "$file" "$1"; done
    rm -r "$downloads"
}

# The same with the dependencies that this machine lacks.
unpack_with_dependencies() {
    local packages
    update_lists
    mapfile -t packages < <(apt-get install --simulate --no-install-recommends "${@:2}" |
        awk '$1 == "Inst" { print $2 }')
    unpack "$1" "${@:2}" "${packages[@]}"
}

# The same as `unpack`, from another release of Debian. This machine's lists of packages stay as they are:
# unpack_from_release RELEASE FOLDER PACKAGE...
unpack_from_release() {
    local state options file
    state=$(mktemp -d -p "$work")
    mkdir -p "$state/lists/partial" "$state/downloads" "$2"
    echo "deb ${DEBIAN_MIRROR:-http://deb.debian.org/debian} $1 main" >"$state/sources.list"

    options=(-o "Dir::Etc::SourceList=$state/sources.list" -o Dir::Etc::SourceParts=/dev/null
        -o "Dir::State::Lists=$state/lists" -o Dir::State::status=/dev/null -o "Dir::Cache=$state")
    quietly apt-get "${options[@]}" update --error-on=any || fail "cannot read the packages of Debian $1"
    (cd "$state/downloads" && quietly apt-get "${options[@]}" download "${@:3}") || fail "cannot download ${*:3}"

    for file in "$state"/downloads/*.deb; do dpkg-deb --extract "$file" "$2"; done
    rm -r "$state"
}

# Unpacks a package into $CHECK_PACKAGES unless its command exists, and extends the PATH: from_debian COMMAND PACKAGE
from_debian() {
    # Debian does not put the programs of PostgreSQL's server into the PATH.
    [ "$2" != postgresql ] || PATH=$PATH$(printf ':%s' /usr/lib/postgresql/*/bin)
    ! command -v "$1" >/dev/null || return 0
    command -v apt-get >/dev/null || lacks "$1: install the package $2"
    export CHECK_PACKAGES=${CHECK_PACKAGES:-$work/packages}
    unpack_with_dependencies "$CHECK_PACKAGES" "$2"
    # Some programs run as an unprivileged user.
    chmod o+x "$work"
    PATH=$PATH$(printf ':%s' "$CHECK_PACKAGES"/usr/{bin,sbin,lib/postgresql/*/bin})
    LD_LIBRARY_PATH=$(printf '%s:' "$CHECK_PACKAGES"/{usr/,}lib/*-linux-gnu*)$CHECK_PACKAGES/usr/lib
    export LD_LIBRARY_PATH
    command -v "$1" >/dev/null || fail "the package $2 has no command $1"
}

# ---- other registries ----

# Prints the folder of packages, given with commas between them: tool_folder KIND PACKAGES
tool_folder() { echo "$tools/$1/${2//[^a-zA-Z0-9.]/-}"; }

# Runs a command that fills a folder, unless an earlier one has succeeded: install_once FOLDER COMMAND...
install_once() { [ -e "$1/.installed" ] || { rm -rf "$1" && quietly "${@:2}" && touch "$1/.installed"; }; }

from_conda() {
    local folder packages
    ! command -v "$1" >/dev/null || return 0
    folder=$(tool_folder conda "$1")
    IFS=, read -ra packages <<<"$1"
    [ -e "$folder/.installed" ] || command -v micromamba >/dev/null || lacks "micromamba, to install $1"
    locked conda install_once "$folder" micromamba create -y -p "$folder" -c conda-forge "${packages[@]}" ||
        fail "cannot install $1 from conda-forge"
    # The folder also has its own openssl and the like, so it comes first only if a version was asked for.
    if [[ $1 == *=* ]]; then PATH=$folder/bin:$PATH; else PATH=$PATH:$folder/bin; fi
}

from_pip() {
    local folder packages
    folder=$(tool_folder pip "$1")
    IFS=, read -ra packages <<<"$1"
    python3 -c 'import ensurepip' 2>/dev/null || provide apt:python3-venv
    locked pip install_once "$folder" make_venv "$folder" "${packages[@]}" || fail "cannot install $1 from PyPI"
    PATH=$folder/bin:$PATH
}

make_venv() { python3 -m venv "$1" && "$1/bin/pip" install "${@:2}"; }

# Builds a program without optimisation, which would take longer than it saves: from_crate NAME@VERSION[,FEATURES]
from_crate() {
    local features=()
    ! command -v "${1%@*}" >/dev/null || return 0
    [[ $1 != *,* ]] || features=(--features "${1#*,}")
    locked "crate-${1%@*}" quietly cargo install --locked --debug --root "$tools" --target-dir "$work/install" \
        "${1%%,*}" "${features[@]}" --config profile.dev.debug=false --config 'profile.dev.package."*".opt-level=0' ||
        fail "cannot build $1"
    rm -rf "$work/install"
}

#!/usr/bin/env bash
# patching/apt with Debian 13's apt, which has another solver and lists phased upgrades under a heading of their own.
# programs: hearsay
# needs: docker apt:jq apt:strip=binutils apt:busybox=busybox-static apt:apt-ftparchive=apt-utils apt:patchelf
# minutes: 7
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"

# Unpacks apt with the newer libraries that it needs, for the folder /opt/apt of a host.
unpack_apt() {
    local libraries loader program
    unpack_from_release trixie . apt libapt-pkg7.0 libc6 libstdc++6 libgcc-s1 libssl3t64 libsystemd0 libudev1 libzstd1
    libraries=$(echo usr/lib/*-linux-gnu*)
    loader=$(echo "$libraries"/ld-linux*)

    for program in usr/bin/apt* usr/lib/apt/methods/*; do
        [ ! -L "$program" ] || continue
        patchelf --set-interpreter "/opt/apt/$loader" "$program"
        patchelf --force-rpath --set-rpath "/opt/apt/$libraries" "$program"
    done
}

cached apt-debian-13 unpack_apt
CHECK_OTHER_APT=$cache/apt-debian-13 "$repository/checks/patching/apt.sh" "$@"

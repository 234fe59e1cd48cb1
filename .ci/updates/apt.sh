#!/usr/bin/env bash
# Checks `hearsay update --apt` on three containers with systemd: apt.sh PROGRAM [CHECK...]
# shellcheck source=.ci/updates/packages.sh
. "$(dirname "${BASH_SOURCE[0]}")/packages.sh"

kind=apt
refresh='apt-get clean && rm -rf /var/lib/apt/lists/* && apt-get update --error-on=any'
install='apt-get install -y'
install_file='dpkg -i'
equals='='

file_of() { echo "built/$1_$2.0-1_all.deb"; }

pack() {
    local dependency depends=
    for dependency in "${@:3}"; do depends+="${depends:+, }${dependency% *} (>= ${dependency#* })"; done
    mkdir -p tree/DEBIAN
    printf '%s\n' "Package: $1" "Version: $2-1" 'Architecture: all' 'Maintainer: Hearsay <root@localhost>' \
        ${depends:+"Depends: $depends"} 'Description: package for a test' >tree/DEBIAN/control
    [ ! -e after ] || { echo '#!/bin/sh' && cat after; } | install /dev/stdin tree/DEBIAN/postinst
    if [ -e tree/etc ]; then
        echo "/etc/$1.conf" >tree/DEBIAN/conffiles
        printf '%s\n' '#!/bin/sh' "[ \"\$1\" != remove ] || systemctl --quiet disable --now $1" |
            install /dev/stdin tree/DEBIAN/prerm
    fi
    quietly dpkg-deb --root-owner-group -Zgzip --build tree built
}

index() {
    (cd public && apt-ftparchive packages . >Packages && apt-ftparchive release . >../Release && mv ../Release .)
}

check_held() {
    offer 2
    run h2 "apt-mark hold $app"
    local before
    before=$(pids)
    refused hold "${request[@]}"
    is "$before" pids
    all_run 1
}

need apt-ftparchive apt-utils
start procps
mkdir -p files/etc/apt
echo "deb [trusted=yes] $url ./" >files/etc/apt/sources.list
cat >files/usr/local/bin/installed <<'END'
#!/bin/sh
state=$(dpkg-query --show --showformat '${db:Status-Status} ${Version}' "$1" 2>/dev/null)
case $state in
    '' | not-installed* | config-files*) echo absent ;;
    *) echo "${state#installed }" ;;
esac
END
cat >files/usr/local/bin/changed <<'END'
#!/bin/sh
dpkg --verify "$1" | sed 's/.* //'
dpkg --audit
END
package_checks held 'a held package is refused before anything stops'

#!/usr/bin/env bash
# `hearsay update --apt` on three containers with systemd.
# CHECK_OTHER_APT names a folder with an unpacked apt, which the hosts then use instead of their own.
# programs: hearsay
# needs: docker apt:jq apt:strip=binutils apt:busybox=busybox-static apt:apt-ftparchive=apt-utils
# minutes: 6
# shellcheck source=checks/patching/packages.sh
. "$(dirname "${BASH_SOURCE[0]}")/packages.sh"

kind=apt
refresh='apt-get clean && rm -rf /var/lib/apt/lists/* && apt-get update --error-on=any'
install='apt-get install -y'
install_file='dpkg -i'
audit='apt-get check'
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

check_phased() {
    local version
    for version in 1 2; do library "$app-tool" "$version"; done
    publish "$(file_of "$app-tool" 1)"
    run h1 "$install $app-tool"

    cp "$(file_of "$app-tool" 2)" public
    (cd public && apt-ftparchive packages . | sed '/^Version: 2/a Phased-Update-Percentage: 0' >Packages &&
        rm Release && apt-ftparchive release . >../Release && mv ../Release .)
    run h1 "$refresh"

    hearsay patch ls --on h1 | grep -q "^$app-tool .* phased" || fail 'the phased upgrade is not listed'
    quietly hearsay patch apply --on h1 --soak 0s
    is 1.0-1 on h1 "installed $app-tool"
    quietly hearsay patch apply "$app-tool" --on h1 --soak 0s
    is 2.0-1 on h1 "installed $app-tool"
}

# Fills the current folder with Debian's packages that a host lacks, and a perl-base that is older than theirs.
download() {
    download_for_hosts --reinstall postgresql-client gawk liberror-perl perl-base
    dpkg-deb --raw-extract perl-base_*.deb older
    sed -i 's/^Version: .*/&~/' older/DEBIAN/control
    quietly dpkg-deb -Zgzip --build older older.deb
}

check_debian() {
    local client later
    cached debian-packages download
    publish "$cache"/debian-packages/*.deb
    client=$(dpkg-deb --show public/postgresql-client-[0-9]*.deb | tr '\t' =)
    run h1 "$install --allow-downgrades perl-base=$(dpkg-deb --field public/older.deb Version)"
    for later in gawk liberror-perl; do
        succeeds "$client" --apt --on h1 --soak 0s
        run h1 "$install $later"
        begin rollback "$id"
        ends 4 ROLLBACK_INCOMPLETE
        says "since $later needs"
        run h1 "$audit && gawk 'BEGIN {}'"
        is absent on h1 "installed ${client%=*}"
    done
    run h1 'perl -MError -e 1'
}

# Packs Hearsay's scripts with a program: pack_own VERSION PROGRAM
pack_own() {
    rm -rf tree
    install -D "$2" tree/usr/bin/hearsay
    install -D "$repository"/packaging/debian/* -t tree/DEBIAN
    install -Dm 644 "$repository"/packaging/*.service -t tree/usr/lib/systemd/system
    printf '%s\n' 'Package: hearsay' "Version: $1" 'Architecture: all' 'Maintainer: Hearsay <root@localhost>' \
        'Description: package for a test' >tree/DEBIAN/control
    quietly dpkg-deb --root-owner-group -Znone --build tree "own-$1.deb"
}

# An update of h1 to a bad version says a text, and ends with another version: recovers BAD TEXT GOOD
recovers() {
    begin "hearsay=$1" --apt --file "own-$1.deb" --previous "own-$3.deb" --on h1 --ready 4s --soak 1s
    await ROLLED_BACK eval 'grep -o "ROLLED_BACK" update.out | tail -n 1'
    ends 1 ROLLED_BACK
    says "$2"
    is "$3" on h1 'installed hearsay'
    all_connected
}

check_own() {
    pack_own 1 "$program"
    pack_own 2 /bin/false
    pack_own 3 "$program"
    printf '%s\n' '#!/bin/sh' 'systemd-notify --ready' 'exec sleep 600' >deaf
    pack_own 4 deaf
    docker cp own-1.deb "$name-h1:/root"
    run h1 "$install_file /root/own-1.deb"
    all_connected
    recovers 2 failed 1
    succeeds hearsay=3 --apt --file own-3.deb --previous own-1.deb --on h1 --soak 1s
    recovers 2 hearsay-host 3
    recovers 4 'does not connect' 3
    succeeds hearsay=3 --apt --file own-3.deb --on h1 --soak 1s --force

    local data=/var/lib/hearsay/agent/services/db/main/storage/data
    add_host spare
    wait_for_host spare
    docker cp own-2.deb "$name-spare:/root"
    run spare "dpkg --unpack /root/own-2.deb && mkdir -p ${data%/*} && touch $data /var/lib/hearsay/agent/key"
    run spare 'dpkg --purge hearsay'
    is "$data" on spare 'find /var/lib/hearsay -type f'
}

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
printf '%s\n' '#!/bin/sh' 'apt-mark showmanual' >files/usr/local/bin/requested
if [ -n "${CHECK_OTHER_APT:-}" ]; then
    mkdir files/opt
    cp -a "$CHECK_OTHER_APT" files/opt/apt
    set_up='ln -sf /opt/apt/usr/bin/apt* /usr/bin && ln -sf /opt/apt/usr/lib/apt/methods/* /usr/lib/apt/methods &&
        apt-get --version | grep "^apt 3"'
fi
package_checks held 'a held package is refused before anything stops' \
    phased 'a phased upgrade is listed, and installed only when it is named' \
    debian "rolling back Debian's PostgreSQL client breaks neither gawk nor a Perl module" \
    own 'a Hearsay that cannot start or connect is rolled back; a purge keeps the data of services'

#!/usr/bin/env bash
# `hearsay update --dnf` on three containers with systemd and Debian's dnf.
# Debian and conda-forge have no yum, so hosts with only yum are not checked.
# programs: hearsay
# needs: docker apt:jq apt:strip=binutils apt:busybox=busybox-static apt:rpmbuild=rpm apt:createrepo_c=createrepo-c
# minutes: 6
# shellcheck source=checks/patching/packages.sh
. "$(dirname "${BASH_SOURCE[0]}")/packages.sh"

kind=dnf
manager=--dnf
refresh='dnf clean all && dnf makecache'
install='dnf install -y'
install_file='rpm -i'
audit='dnf check'
equals=-

file_of() { echo "built/$1-$2.0-1.noarch.rpm"; }

pack() {
    local dependency
    {
        printf '%s\n' "Name: $1" "Version: $2" 'Release: 1' 'Summary: package for a test' 'License: MIT' \
            'BuildArch: noarch'
        for dependency in "${@:3}"; do echo "Requires: ${dependency/ / >= }"; done
        [ -z "${provides:-}" ] || echo "Provides: $provides"
        # Debian's shell is in no RPM.
        [ "$1" != base ] || echo 'Provides: /bin/sh'
        printf '%s\n' %description 'A package for a test.' %install "cp -a '$work/tree/.' %{buildroot}"
        [ ! -e after ] || { echo %post && cat after; }
        [ ! -e tree/etc ] || printf '%s\n' %preun "[ \$1 != 0 ] || systemctl --quiet disable --now $1"
        echo %files
        find tree -type f -printf '/%P\n' | sed 's|^/etc/|%config(noreplace) &|'
    } >package.spec
    quietly rpmbuild -bb --define "_topdir $work/rpm" --define "_dbpath $work/rpm/db" --define "_rpmdir $work/built" \
        --define '_build_name_fmt %%{NAME}-%%{VERSION}-%%{RELEASE}.%%{ARCH}.rpm' --define '__os_install_post %{nil}' \
        package.spec
}

index() { quietly createrepo_c public; }

check_security() {
    library "$app-a" 1
    library "$app-b" 1
    publish_all
    each run "$install $app-a $app-b"
    library "$app-a" 2
    library "$app-b" 2
    publish_all
    cat >updateinfo.xml <<END
<updates><update type="security"><id>TEST-1</id><title>test</title><issued date="2026-01-01 00:00:00"/>
<pkglist><collection><package name="$app-a" epoch="0" version="2.0" release="1" arch="noarch">
<filename>$app-a-2.0-1.noarch.rpm</filename></package></collection></pkglist></update></updates>
END
    quietly modifyrepo_c updateinfo.xml public/repodata
    patches 0 SUCCESSFUL apply --dnf --security "${pace[@]}" --soak 0s
    everywhere '2.0-1, 1.0-1' on "echo \$(installed $app-a), \$(installed $app-b)"
}

check_kernel() {
    local version provides='installonlypkg(kernel)'
    for version in 1 2 3 4; do
        rm -rf tree after
        mkdir -p "tree/usr/share/$app"
        touch "tree/usr/share/$app/$version"
        pack "$app" "$version.0"
    done
    publish_all
    each run "$install $app-1.0 $app-2.0 $app-3.0"
    patches 0 SUCCESSFUL apply --dnf "$app" "${pace[@]}" --soak 0s
    everywhere '1 2 3 4' on "ls /usr/share/$app | xargs"
    patches 0 ROLLED_BACK rollback "$id"
    everywhere '1 2 3' on "ls /usr/share/$app | xargs"
}

start procps,dnf,rpm
mkdir -p files/etc/{yum.repos.d,dnf/vars,rpm} files/opt
printf '%s\n' '[test]' name=test "baseurl=$url" gpgcheck=0 >files/etc/yum.repos.d/test.repo
echo 1 >files/etc/dnf/vars/releasever
# Debian's default is a database in the user's home folder.
echo '%_dbpath /var/lib/rpm' >files/etc/rpm/macros
cat >files/usr/local/bin/installed <<'END'
#!/bin/sh
versions=$(rpm --query --queryformat '%{VERSION}-%{RELEASE} ' "$1") || versions=absent
echo $versions
END
cat >files/usr/local/bin/changed <<'END'
#!/bin/sh
rpm --verify "$1" | sed 's/.* //'
END
printf '%s\n' '#!/bin/sh' 'dnf repoquery --quiet --userinstalled --queryformat "%{name}"' >files/usr/local/bin/requested
library base 1
cp "$(file_of base 1)" files/opt/base.rpm
set_up='rpm -i /opt/base.rpm'
package_checks security 'only a package with a security advisory is patched' \
    kernel 'a patch installs a kernel beside the others, and its rollback removes only that'

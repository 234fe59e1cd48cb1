#!/bin/sh
# Starts a demo of three hosts on which patches can be tried. It needs apt and dpkg, but not root.
# Each host has packages of its own in the folder `demo-packages`, so a patch does not change this machine.
# All hosts have libexample 1.0 and example-tools 1.0. Version 1.1 of each is pending, for libexample as a security fix.
# Do not restart a dead host with `hearsay demo up`: it would manage this machine's packages. Start afresh instead.
#
#   export HEARSAY_LOGIN=$PWD/login.toml
#   patch-demo.sh
set -eu

fail() {
    printf '%s\n' "$*" >&2
    exit 1
}

apt_root=$(cd -P "$(dirname "$0")/../.." && pwd)/checks/lib/apt-root
case ${HEARSAY_LOGIN:-} in
    /*) demo=$(dirname "$HEARSAY_LOGIN")/demo ;;
    *) fail 'set HEARSAY_LOGIN to the absolute path of a new file first' ;;
esac
# The hosts of an ordinary demo would patch this machine.
if [ -e "$HEARSAY_LOGIN" ] || [ -e "$demo" ]; then
    fail "$HEARSAY_LOGIN or $demo exists: end that demo, or set HEARSAY_LOGIN to a file in another folder"
fi

for number in 1 2 3; do
    root=$demo-packages/h$number
    [ ! -e "$root/apt.conf" ] || rm -r "$root"
    "$apt_root" "$root" init
    for name in libexample example-tools; do "$apt_root" "$root" publish stable "$name" 1.0; done
    "$apt_root" "$root" run apt-get install --yes libexample example-tools >/dev/null
    "$apt_root" "$root" publish stable-security libexample 1.1
    "$apt_root" "$root" publish stable example-tools 1.1

    # This starts only the host that is not running yet, which inherits the two variables.
    summary=$(APT_CONFIG=$root/apt.conf DPKG_ROOT=$root hearsay demo up "$number")
done
printf '%s\n' "$summary"

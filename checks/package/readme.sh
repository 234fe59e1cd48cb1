#!/usr/bin/env bash
# Runs the README's examples on a stock Debian host without a checkout, as an ordinary user: with the program that
# `cargo install --git` builds from the last commit, and with the Debian package. Needs root and Docker.
# shellcheck source=.ci/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/common.sh"
repository=$PWD
packaging/deb.sh "$work"
cd "$work"
# In the workspace's target folder, Cargo would take the products of the working tree for those of the commit.
quietly cargo install --locked --git "file://$repository" hearsay-cli --root . --target-dir "$work/target"

# shellcheck source=packaging/hosts.sh
. "$repository/packaging/hosts.sh"
trap 'finish; remove_hosts' EXIT
make_hosts '' from-git from-deb
scp bin/hearsay from-git:/usr/local/bin/
scp hearsay_*.deb from-deb:/root/hearsay.deb
ssh from-deb dpkg --install /root/hearsay.deb

# Runs the commands of a section, and counts the lines of their output that match: example HOST TITLE COUNT PATTERN
example() {
    section "$repository/README.md" "$2"
    grep -v '^cargo ' section.sh >example.sh
    scp example.sh "$1:/home/user/"
    ssh "$1" "timeout 120 su - user -c 'bash -e example.sh'" </dev/null | tee output
    [ "$(grep -c "$4" output)" = "$3" ] || fail "$1: expected $3 lines with '$4'"
}

for host in from-git from-deb; do
    ssh "$host" useradd --create-home user
    example "$host" 'Library and agent' 3 'event  deploy v2'
    example "$host" 'Control plane' 3 "^h[123]  $(uname -r)"
done

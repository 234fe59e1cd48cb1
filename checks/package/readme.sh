#!/usr/bin/env bash
# The README's examples as an ordinary user, on a stock Debian host without a checkout.
# One host has the program that `cargo install --git` builds from the last commit, and one the Debian package.
# programs: hearsay
# needs: docker
# reads: uncommitted
# minutes: 8
program=$(realpath "$1")
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"
# shellcheck source=checks/lib/hosts.sh
. "$repository/checks/lib/hosts.sh"
packaging/deb.sh --program "$program" "$work"
# Cargo takes any earlier products of our crates for those of the commit, so only dependencies are kept.
quietly cargo clean --locked --workspace --release --target-dir "$target/installed"
cd "$work"
quietly cargo install --locked --git "file://$repository" hearsay-cli --root . --target-dir "$target/installed"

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
    example "$host" 'Library and agent' 1 'event  deploy v2'
    example "$host" 'Control plane' 3 "^h[123]  $(uname -r)"
done

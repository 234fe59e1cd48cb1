#!/usr/bin/env bash
# After a patch of Debian's packages and its rollback, /etc equals that of an untouched twin, also with --repack.
# The part `upgrade` leaves no pending updates, so it must be the last.
# programs: hearsay
# needs: docker apt:jq apt:strip=binutils apt:busybox=busybox-static apt:apt-ftparchive=apt-utils
# minutes: 12
# shellcheck source=checks/patching/stock.sh
. "$(dirname "${BASH_SOURCE[0]}")/stock.sh"
# h1 is patched, and h2 is its twin.
hosts=(h1 h2)

required=(ca-certificates openssh-server tzdata nginx)
others=(redis-server memcached rsync rsyslog exim4-daemon-light needrestart)
# These differ between any two hosts. The rollback must leave them as they were on h1.
identity='^/etc/(hostname|hosts|machine-id|mailname|hearsay/.*|ssh/ssh_host_.*|exim4/update-exim4\.conf\.conf)$'

# Installs the packages, and edits some of their configuration as an administrator would.
set_up_host() {
    local ssh_version
    # The main suite often has the newest OpenSSH, and the suite of updates an older one.
    run "$1" "echo 'deb $mirror/debian $suite-updates main' >/etc/apt/sources.list.d/updates.list && apt-get update"
    ssh_version=$(on "$1" 'apt-cache madison openssh-server' | awk 'END { print $3 }')
    run "$1" "$apt_get install --no-install-recommends $(printf '%s ' "${required[@]/openssh-server/}" "${others[@]}" \
        openssh-{server,client,sftp-server}="$ssh_version")"

    run "$1" "for file in nginx/nginx.conf redis/redis.conf ssh/sshd_config; do echo '# edited' >>/etc/\$file; done"
    run "$1" "sed -i '0,/^mozilla/s//!mozilla/' /etc/ca-certificates.conf && update-ca-certificates"
    run "$1" 'rm /etc/nginx/snippets/snakeoil.conf && apt-get clean'
    add_security "$1"
}

# Prints a line for each property of everything below /etc: the path, a tab, and its kind and access or its content.
list_etc() {
    on "$1" "find /etc -printf '%p\t%y %m %u:%g %l\n' &&
        find /etc -type f -exec md5sum {} + | sed -E 's/^(\S+)  (.*)/\2\t\1/'" | sort
}

# Prints the paths at which two such lists differ.
differing() { sort "$1" "$2" | uniq --unique | cut -f 1 | sort --unique; }

# Prints the paths at which h1 differs from its twin, but for those of its identity.
differing_from_twin() { differing <(list_etc h1) <(list_etc h2) | sed -E "\#$identity#d"; }

authorities() { on "$1" 'grep -c BEGIN /etc/ssl/certs/ca-certificates.crt'; }

# Patches h1 and rolls it back. Only the files that the rollback names may differ afterwards: there_and_back FLAG...
there_and_back() {
    local package count
    list_etc h1 >before
    on h1 state >before.state
    differing_from_twin >different-before
    is '' comm -23 different-before named

    patches 0 SUCCESSFUL apply --on h1 --soak 0s "$@"
    count=$(shown '.packages | length')
    [ "$count" -ge 20 ] || skip "Debian has only $count updates of these packages today"
    for package in "${required[@]}"; do
        [ "$(version h1 "$package")" != "$(version h2 "$package")" ] || skip "Debian has one version of $package today"
    done
    echo "the patch has changed $count packages and $(differing before <(list_etc h1) | wc -l) paths below /etc;" \
        "it trusts $(authorities h1) authorities, and the twin $(authorities h2)"

    patches 0 ROLLED_BACK rollback "$id"
    cat update.out
    has_state h1 before.state
    is "$(on h2 state)" on h1 state
    is "$(authorities h2)" authorities h1

    differing before <(list_etc h1) >different
    is "$(cat different)" eval "shown '.hosts[0].different_files[]?.path' | sort"
    while read -r path; do says "$path"; done <different
    sort --unique --output named named different
    is '' comm -23 <(differing_from_twin) named
    echo "$(wc -l <different) of $(cut -f 1 before | uniq | wc -l) paths differ after the rollback"
}

check_repository() { there_and_back; }

check_needrestart() {
    local pid='systemctl show --property MainPID --value memcached' before
    [ "$(newest h1 libssl3)" != "$(version h1 libssl3)" ] || { skip 'Debian has one libssl3 today' && return; }
    run h1 "echo '\$nrconf{restart} = \"a\";' >/etc/needrestart/conf.d/automatic.conf && systemctl restart memcached"
    before=$(on h1 "$pid")

    patches 0 SUCCESSFUL apply libssl3 --on h1 --soak 0s --no-refresh --no-needrestart
    patches 0 ROLLED_BACK rollback "$id"
    is "$before" on h1 "$pid"

    patches 0 SUCCESSFUL apply libssl3 --on h1 --soak 0s --no-refresh
    [ "$before" != "$(on h1 "$pid")" ] || fail 'needrestart has restarted nothing'
    patches 0 ROLLED_BACK rollback "$id"
    run h1 'rm /etc/needrestart/conf.d/automatic.conf'
}

check_repack() {
    local verify='dpkg --verify | sort' before
    # From now on, the only repository of h1 has just the new versions, and the agent has no files of earlier patches.
    run h2 "$apt_get upgrade --with-new-pkgs --download-only"
    docker cp "$name-h2:/var/cache/apt/archives/." public
    (cd public && apt-ftparchive packages . >Packages && apt-ftparchive release . >../Release && mv ../Release .)
    run h1 "echo 'deb [trusted=yes] $url ./' >/opt/new.list"
    run h1 'apt-get clean && rm -rf /var/lib/hearsay/agent/components'
    each run "echo 'Dir::Etc::SourceList \"/opt/new.list\"; Dir::Etc::SourceParts \"-\";' >/etc/apt/apt.conf.d/new"

    hearsay patch ls --on h1 >pending.out
    grep -q '^ca-certificates .*no old file' pending.out || fail "the list foretells nothing: $(cat pending.out)"
    is 0 eval "hearsay patch ls --on h1 --cached --json | jq '[.packages[] | select(.no_old_file | not)] | length'"
    await_text 'a rollback lacks old files' hearsay patch apply --on h1 --dry-run
    patches 1 FAILED apply --on h1
    says --repack

    before=$(on h1 "$verify")
    there_and_back --repack
    is "$before" on h1 "$verify"
    each run 'rm /etc/apt/apt.conf.d/new && apt-get update'
}

check_upgrade() {
    each run "$apt_get upgrade --with-new-pkgs"
    is '' comm -23 <(differing_from_twin) named
    is "$(on h2 state)" on h1 state
}

start_stock
each set_up_host
# This file lists the paths that the rollbacks have named so far.
: >named
checks \
    repository 'the rollback restores /etc, and names exactly the files that stay different' \
    needrestart 'needrestart is announced, and restarts no daemon with --no-needrestart' \
    repack 'without old versions in any repository, the list foretells the refusal, and --repack restores as much' \
    upgrade 'apt-get upgrade then does the same to the restored host and to its twin'

#!/usr/bin/env bash
# `hearsay update --apt` leaves what apt-get leaves, with 24 of Debian's packages, and each rollback what was before.
# programs: hearsay
# needs: docker apt:jq apt:strip=binutils apt:busybox=busybox-static
# minutes: 12
# shellcheck source=checks/patching/stock.sh
. "$(dirname "${BASH_SOURCE[0]}")/stock.sh"

packages=(python3 nginx redis-server openssh-server postgresql-15 mariadb-server libc6 libssl3 tzdata perl python3.11
    curl sudo cron rsyslog memcached haproxy rsync gawk jq less vim-tiny unzip libxml2)
declare -A units=([nginx]=nginx [redis-server]=redis-server [postgresql-15]=postgresql [mariadb-server]=mariadb)
edited='/etc/nginx/nginx.conf /etc/redis/redis.conf /etc/mysql/mariadb.conf.d/50-server.cnf /etc/default/ssh
    /etc/sudoers /etc/crontab /etc/haproxy/haproxy.cfg /etc/ld.so.conf /etc/python3.11/sitecustomize.py'

# Installs the newest versions, with Hearsay on one host and with apt-get on its twin. Then it rolls the first back,
# step by step: compare HOST TWIN PACKAGE...
compare() {
    local package version twin step updates=()
    for package in "${@:3}"; do
        version=$(newest "$1" "$package")
        on "$1" state >"before-${#updates[@]}"
        run "$2" "$apt_get install $package=$version" &
        twin=$!
        succeeds "$package=$version" --apt --on "$1" --soak 0s ${units[$package]:+--service "${units[$package]}"}
        wait "$twin"
        within 20 are_alike "$1" "$2"
        echo "$package $version: $(on "$1" state | grep -cvxFf "before-${#updates[@]}") changed lines"
        # A version that was installed already has nothing to roll back but its mark.
        if [ "$(shown .unchanged)" = false ]; then
            updates+=("$id")
        elif ! is_state "$1" "before-${#updates[@]}" >/dev/null; then
            run "$1" "apt-mark auto $package"
            run "$2" "apt-mark auto $package"
        fi
    done
    for ((step = ${#updates[@]} - 1; step >= 0; step--)); do
        roll_back "${updates[step]}"
        has_state "$1" "before-$step"
    done
}
are_alike() { diff <(on "$1" state) <(on "$2" state); }

check_install() { compare h1 h2 "${packages[@]}"; }

check_upgrade() {
    local package newer=()
    # The order decides marks and running units, and h2 may have got them one by one already.
    local twin install="for package in ${packages[*]}; do $apt_get install \$package || exit; done"
    run h3 "$install" &
    twin=$!
    run h2 "$install"
    wait "$twin"
    within 20 are_alike h2 h3
    for host in h2 h3; do
        run "$host" "for file in ${edited//$'\n'/}; do echo '# edited' >>\$file; done"
        add_security "$host"
    done
    for package in "${packages[@]}"; do
        [ "$(newest h2 "$package")" = "$(version h2 "$package")" ] || newer+=("$package")
    done
    [ "${#newer[@]}" != 0 ] || skip "Debian's security suite has no update of these packages today"
    compare h2 h3 "${newer[@]}"
}

start_stock
checks \
    install 'each installation equals that of apt-get, and is rolled back' \
    upgrade 'each upgrade from the security suite equals that of apt-get, and is rolled back'

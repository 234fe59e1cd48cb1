#!/bin/bash
# Installs PostgreSQL, and refuses settings with which the member could not start. No member has stopped yet.
# shellcheck source=control/server/stacks/postgres/postgres.sh
. "$HEARSAY_STACK/postgres.sh"

check_password() {
    [ -n "${POSTGRES_PASSWORD:-}" ] ||
        fail 'PostgreSQL needs a password: give POSTGRES_PASSWORD with --secret or --env-file'
    [[ $POSTGRES_PASSWORD != *[$'\n\r']* ]] || fail 'POSTGRES_PASSWORD has a line break: remove it'
}

# The members and the health checks connect to the member's own address. A name or `*` may stand for it.
check_bind() {
    local address addresses
    [[ $ADDRESS = *:* || $ADDRESS != *[!0-9.]* ]] || return 0

    IFS=', ' read -ra addresses <<<"$LISTEN_ADDRESSES"
    for address in "${addresses[@]}"; do
        [[ $address != "$ADDRESS" && $address != 0.0.0.0 && $address != :: ]] || return 0
        [[ $address = *:* || $address != *[!0-9.]* ]] || return 0
    done
    fail "bind lacks this member's own address: add $ADDRESS"
}

check_settings() {
    ((SYNCHRONOUS_STANDBYS <= ${#PEERS[@]})) ||
        fail "synchronous_standbys is $SYNCHRONOUS_STANDBYS, and the service would have ${#PEERS[@]} standbys," \
            'so no commit would end: lower the setting, or add standbys first'

    ((MAJOR_VERSION == 0 || MAJOR_VERSION >= 14)) || fail "major_version is $MAJOR_VERSION: use 14 or later"
    ((MAJOR_VERSION == 0)) || [ "$(major_version)" = "$MAJOR_VERSION" ] ||
        fail "the data is of PostgreSQL $(major_version), which version $MAJOR_VERSION cannot read: keep" \
            "major_version=$(major_version), or add a new service and fill it from pg_dumpall"
}

# A cluster of Debian's own keeps its port, even while it is down.
check_port() {
    local cluster
    [ -z "$HEARSAY_DEMO" ] && command -v pg_lsclusters >/dev/null || return 0
    ! grep -qsx "port = $PORT" "$HEARSAY_ROOT/postgresql.conf" || return 0

    cluster=$(pg_lsclusters --no-header | awk -v port="$PORT" '$3 == port { print $1, $2 }')
    [ -z "$cluster" ] || fail "port $PORT belongs to this host's cluster $cluster: choose another with the setting" \
        "port, or delete that cluster and its data with \`pg_dropcluster --stop $cluster\`"
}

may_change_host() { [[ -z $HEARSAY_DEMO && $(id -u) = 0 ]] && command -v apt-get >/dev/null; }

install_server() {
    local version
    version=$(major_version)

    if may_change_host; then
        # The package of each major version would create a cluster `main`, and start it on the first free port.
        mkdir -p /etc/postgresql-common/createcluster.d
        echo 'create_main_cluster = false' >/etc/postgresql-common/createcluster.d/hearsay.conf

        if [ -z "$version" ]; then
            install_package postgresql-common
            version=$(/usr/share/postgresql-common/supported-versions | tail -n 1)
        fi
    fi

    install_package "postgresql${version:+-$version}"
    BIN=/usr/lib/postgresql/$version/bin
}

# Debian protects a major version from `apt-get autoremove` only if a cluster of its own uses that version.
keep_package() {
    local package
    package=postgresql-$(major_version)
    if may_change_host && [ -n "$(apt-mark showauto "$package")" ]; then apt-mark manual "$package"; fi
}

check_configuration() {
    local output
    if ! output=$(configured "$HEARSAY_CONFIG" port 2>&1); then
        output=$(grep -v -m 1 'skipping missing' <<<"$output" | sed -E 's/^.*(LOG|FATAL): +//; s/ in file .*//')
        fail "PostgreSQL refuses the settings: $output"
    fi
}

# These settings would let the primary acknowledge a commit that no standby has saved.
check_durability() {
    local value remedy='remove it, or accept the loss of commits with synchronous_standbys=0'
    ((SYNCHRONOUS_STANDBYS)) || return 0

    value=$(configured "$HEARSAY_CONFIG" synchronous_commit 2>/dev/null)
    is_durable_commit "$value" || fail "conf.synchronous_commit=$value defeats the synchronous standby: $remedy"
    [ "$(configured "$HEARSAY_CONFIG" fsync 2>/dev/null)" = on ] ||
        fail "conf.fsync=off defeats the synchronous standby: $remedy"
}

check_password
check_bind
check_settings
check_port

[ -x "$BIN/postgres" ] || install_server
(($(major_version) >= 14)) || fail "this stack needs PostgreSQL 14 or later, and found $(major_version)"
keep_package
check_configuration
check_durability

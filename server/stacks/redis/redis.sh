# shellcheck shell=bash
# The work of both roles.

# Prints the path of a program of Redis or Valkey: program server
program() { command -v "redis-$1" || command -v "valkey-$1"; }

install() {
    case $ADDRESS in
    127.* | ::1 | localhost) ;;
    *) [ -n "${REDIS_PASSWORD:-}" ] ||
        fail "Redis at $ADDRESS needs a password: name a file with REDIS_PASSWORD on each host as --env-file" ;;
    esac
    if ! program server >/dev/null || ! program cli >/dev/null; then
        # Debian's package would start a server of its own on the same port.
        if [ -n "$HEARSAY_USER" ] && [ -d /run/systemd/system ]; then systemctl mask redis-server.service; fi
        install_package redis-server redis
    fi
    need_user
}

# Prints a text as a string of the configuration file.
string() { printf '"%s"' "$(printf %s "$1" | od -An -v -tx1 | tr -d '\n' | sed 's/ /\\x/g')"; }

run() {
    umask 077
    {
        cat "$HEARSAY_CONFIG/redis.conf"
        echo "dir $(string "$HEARSAY_STORAGE")"
        if [ -n "${REDIS_PASSWORD:-}" ]; then
            echo "requirepass $(string "$REDIS_PASSWORD")"
            echo "masterauth $(string "$REDIS_PASSWORD")"
        fi
    } >"$HEARSAY_ROOT/redis.conf"
    exec "$(program server)" "$HEARSAY_ROOT/redis.conf"
}

# Reads INFO, and makes sure that it comes from this member.
read_info() {
    if [ -n "${REDIS_PASSWORD:-}" ]; then export REDISCLI_AUTH=$REDIS_PASSWORD; fi
    info=$(timeout 4 "$(program cli)" -h "$ADDRESS" -p "$PORT" info 2>&1 | tr -d '\r') || true
    [ -n "$(field role)" ] || fail "no INFO from $ADDRESS port $PORT: $(head -n 1 <<<"$info")"
    [ "$(field config_file)" = "$HEARSAY_ROOT/redis.conf" ] || fail "another server has port $PORT"
    [ "$(field loading)" = 0 ] || fail 'loading its data'
}

field() { sed -n "s/^$1://p" <<<"$info"; }

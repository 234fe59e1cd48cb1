# shellcheck shell=bash
# The work of both roles.
# shellcheck source=/dev/null
. "$HEARSAY_STACK/users.sh"

# Prints the path of a program of Redis or Valkey: program server
program() {
    local home=${HEARSAY_PACKAGE:-$SOFTWARE} path
    [ -n "$home" ] || { command -v "redis-$1" || command -v "valkey-$1" || return 1; return 0; }
    for path in "$home"{,/*}{,/bin,/src}/{redis,valkey}-"$1"; do
        [ ! -x "$path" ] || { echo "$path" && return; }
    done
    return 1
}

install() {
    [ -n "${REDIS_PASSWORD:-}" ] || fail 'Redis needs a password: add REDIS_PASSWORD to the env file, or use --secret'
    [ -z "$HEARSAY_PACKAGE" ] || [ -z "$SOFTWARE" ] || fail 'both --package and the setting home choose a version'
    if ! program server >/dev/null || ! program cli >/dev/null; then
        [ -z "$HEARSAY_PACKAGE$SOFTWARE" ] ||
            fail "${SOFTWARE:-the package} lacks the built programs redis-server and redis-cli, or those of Valkey"
        # Debian's package would start a server of its own on the same port.
        if [ -n "$HEARSAY_USER" ] && [ -d /run/systemd/system ]; then systemctl mask redis-server.service; fi
        install_package redis-server redis
    fi
    check_settings
    need_user
    [ "$HEARSAY_PREVIOUS_VERSION" != 1 ] || rescue_users
}

# Refuses settings that the server cannot parse. Redis has no option for that, but it exits at the first bad line and
# names it. So a bad line at the end keeps it from starting, and is named only if all others are good.
check_settings() {
    local last='port none' output problem
    # Redis 6 creates the log file as soon as it reads that line, and the file would belong to the agent's user.
    output=$({ grep -vi '^logfile ' "$HEARSAY_CONFIG/redis.conf" && echo "$last"; } |
        "$(program server)" - 2>&1) || true
    problem=$(sed -n '/^>>> /{s///;N;s/\n/: /;p}' <<<"$output")
    [[ $problem = "'$last'"* ]] || fail "Redis refuses the setting ${problem:-in redis.conf: $(tail -n 1 <<<"$output")}"
}

# Returns whether the server program has a version or a later one: is_at_least 6 2
is_at_least() {
    [[ $("$(program server)" --version) =~ v=([0-9]+)\.([0-9]+) ]] &&
        ((BASH_REMATCH[1] * 100 + BASH_REMATCH[2] >= $1 * 100 + $2))
}

# Prints a text as a string of the configuration file.
string() { printf '"%s"' "$(printf %s "$1" | od -An -v -tx1 | tr -d '\n' | sed 's/ /\\x/g')"; }

run() {
    umask 077
    {
        echo "dir $(string "$HEARSAY_STORAGE")"
        if [ -n "${REDIS_PASSWORD:-}" ]; then
            echo "requirepass $(string "$REDIS_PASSWORD")"
            echo "masterauth $(string "$REDIS_PASSWORD")"
            # With a user's name, a primary that has no password yet accepts any.
            if is_at_least 6 0; then echo 'masteruser default'; fi
        fi
        if is_at_least 6 0; then
            write_users
            echo "aclfile $(string "$USERS")"
        fi
        # The append-only file has the data, so a snapshot that fails must not prevent the exit.
        if is_at_least 7 0; then echo 'shutdown-on-sigterm force'; fi
        cat "$HEARSAY_CONFIG/redis.conf"
    } >"$HEARSAY_ROOT/redis.conf"
    exec "$(program server)" "$HEARSAY_ROOT/redis.conf"
}

# Sends the commands of standard input, and prints the responses. It returns 124 if they are late: send ADDRESS PORT
send() {
    if [ -n "${REDIS_PASSWORD:-}" ]; then local -x REDISCLI_AUTH=$REDIS_PASSWORD; fi
    timeout 4 "$(program cli)" -h "$1" -p "$2" 2>&1 | tr -d '\r'
}

# Sends commands and INFO. Sets `info`, and `is_late` if that is incomplete: query ADDRESS PORT [COMMAND...]
query() {
    local status=0
    info=$(printf '%s\n' "${@:3}" INFO | send "$1" "$2") || status=$?
    is_late=$((status == 124))
    [ -n "$(field role)" ]
}

# The same for this member. It makes sure that no other server responds: read_info [COMMAND...]
read_info() {
    if ! query "$ADDRESS" "$PORT" "$@"; then
        ((!is_late)) || timed_out "no response from $ADDRESS port $PORT"
        fail "no INFO from $ADDRESS port $PORT: $(head -n 1 <<<"$info")"
    fi
    [ "$(field config_file)" = "$HEARSAY_ROOT/redis.conf" ] || fail "another server has port $PORT"
    [ "$(field loading)" = 0 ] || timed_out 'loading its data'
}

# Returns whether the server of the last `query` has another password.
was_refused() { grep -q ^NOAUTH <<<"$info"; }

field() { sed -n "s/^$1://p" <<<"$info"; }

# Prints a setting with which the server was started, whichever version of the stack that was: started_with port
started_with() { sed -n "s/^$1 //p" "$HEARSAY_ROOT/redis.conf" | tail -n 1; }

# Sends commands to the server where it listens now, which may not be where it shall.
send_to_running() { send "$(started_with bind | cut -d ' ' -f 1)" "$(started_with port)"; }

# Prints the number of replicas without which the primary of the last `query … 'CONFIG GET min-replicas-to-write'`
# refuses writes.
replicas_needed() { sed -n '/^min-replicas-to-write$/{n;p}' <<<"$info" | grep . || echo 0; }

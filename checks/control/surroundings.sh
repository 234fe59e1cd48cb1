#!/usr/bin/env bash
# A server and a host among nginx, Caddy, Prometheus, PostgreSQL with TLS, and PgBouncer.
# Usage: surroundings.sh PROGRAM [PART...]. Configurations come from docs/control/network.md and server.md.
# programs: hearsay
# needs: apt:curl apt:openssl deb:nginx deb:caddy deb:prometheus deb:initdb=postgresql deb:pgbouncer isolated
# minutes: 4
program=$(realpath "$1")
shift
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"
# shellcheck source=checks/control/surroundings-databases.sh
. "$repository/checks/control/surroundings-databases.sh"
wait_seconds=30
document=$PWD/docs/control/network.md
chmod 755 "$work"
cd "$work"
export HEARSAY_LOGIN=$work/login.toml SSL_CERT_FILE=$work/system.pem
unset SSL_CERT_DIR
api=127.0.195.1:7480
listen=127.0.195.1:7481
# Only root can show that a URL needs no port.
if [ "$(id -u)" = 0 ]; then port=443 proxy=https://localhost; else port=18443 proxy=https://localhost:18443; fi
declare -A pids

# ---- processes ----

# Starts a process with its output in NAME.log: start NAME COMMAND...
start() {
    : >"$1.log"
    "${@:2}" >>"$1.log" 2>&1 </dev/null &
    pids[$1]=$!
}

# stop NAME [SIGNAL]
stop() {
    kill "-${2:-TERM}" "${pids[$1]}" 2>/dev/null || true
    wait "${pids[$1]}" 2>/dev/null || true
    unset "pids[$1]"
}

stop_all() {
    local name
    for name in "${!pids[@]}"; do stop "$name" INT; done
}

at_exit stop_all
at_exit show_logs '*.log'
# Background processes would ignore SIGINT otherwise.
set -m

# Runs a command that must fail with a text: refused TEXT COMMAND...
refused() {
    if "${@:2}" >refusal 2>&1; then fail "it succeeded: ${*:2}"; fi
    grep -F -- "$1" refusal || fail "no '$1' from ${*:2}: $(cat refusal)"
}

# ---- hearsay ----

hearsay() { timeout 60 "$program" "$@" </dev/null; }
log_in() { timeout 60 "$program" login "$@" <server/first-password; }

serve() {
    start server "$program" server --data server --http "$api" --listen "$listen" "$@"
    eventually grep serving server.log
}

# Starts a host. The words before its program can give it other surroundings: start_host NUMBER [WORD...]
start_host() {
    start "h$1" "${@:2}" "$program" agent --name "h$1" --bind "127.0.195.1$1:7400" --api "h$1.sock" --data "hosts/$1" \
        --server "$(cut -d= -f2- "h$1.env")"
}

has_host() { hearsay host ls | grep -E "^h$1 .* alive +connected"; }

# enrol NUMBER [WORD...]
enrol() {
    log_in "http://$api"
    mkdir -p "hosts/$1"
    echo "$1" >"hosts/$1/machine"
    hearsay host add | grep -o "HEARSAY_SERVER=hearsay1:[^' ]*" >"h$1.env"
    start_host "$@"
    eventually has_host "$1"
}

# Ends all processes, and removes the files of the server and its hosts.
reset() {
    stop_all
    rm -rf server hosts login.toml
    : >system.pem
}

# Starts a new server and its host.
begin() {
    reset
    serve "$@"
    enrol 1
}

# Makes NAME.pem and NAME.key: authority NAME
authority() {
    quietly openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj "/CN=$1" \
        -keyout "$1.key" -out "$1.pem"
}

# Makes a new key and its certificate for localhost: issue AUTHORITY CERTIFICATE KEY
issue() {
    quietly openssl req -x509 -newkey rsa:2048 -nodes -days 1 -subj /CN=localhost -CA "$1.pem" -CAkey "$1.key" \
        -addext subjectAltName=DNS:localhost -addext basicConstraints=CA:FALSE -out "$2" -keyout "$3"
}

# Prints the block of the document that has a text, with this test's addresses and files: block TEXT
block() {
    awk -v text="$1" '/^```/ { if (index(block, text)) { printf "%s", block; exit }; code = !code; block = ""; next }
        code { block = block $0 "\n" }' "$document" |
        sed "s|127.0.0.1:7480|$api|; s|listen 443|listen 127.0.0.1:$port|; s|/etc/ssl/hearsay|$work|
            s|^example.org|localhost:$port|; s|example.org|localhost|" | grep . || fail "$document has no block with $1"
}

# Checks that output and events arrive while a job runs, and that a restart of the server does not disturb them.
check_streams() {
    rm -f first second
    start history "$program" history --follow
    start exec "$program" exec --on h1 -- sh -c "echo one; until [ -e $work/first ]; do sleep 0.1; done
        echo two; until [ -e $work/second ]; do sleep 0.1; done; echo three"
    eventually grep '^h1  one$' exec.log
    hearsay account add "before-$1" --no-password
    eventually grep "before-$1" history.log
    stop server "$2"
    touch first
    refused '502 Bad Gateway' hearsay host ls
    sleep 2
    serve
    eventually grep '^h1  two$' exec.log
    hearsay account add "after-$1" --no-password
    eventually grep "after-$1" history.log
    touch second
    wait "${pids[exec]}" || fail "exec failed behind $1: $(cat exec.log)"
    [ "$(grep '^h1 ' exec.log | tr -s ' \n' ' ')" = 'h1 one h1 two h1 three ' ] || fail "output: $(cat exec.log)"
    [ "$(grep -c "before-$1" history.log)" = 1 ] || fail "history: $(cat history.log)"
    stop exec
    stop history
    # After a restart the server lists a host as alive only with its next sample of the membership.
    eventually has_host 1
}

# Checks that a browser finds the web UI under the sub-path: check_page AUTHORITY
check_page() {
    curl -fsSL --cacert "$1" "$proxy/hearsay" | grep -F 'src="app.js"'
    curl -fsS --cacert "$1" "$proxy/hearsay/app.js" >/dev/null
}

# ---- parts ----

# Starts nginx with the `http` block on standard input.
start_nginx() {
    {
        echo "daemon off; master_process off; pid $work/nginx.pid; events {} http { access_log off;"
        for kind in client_body proxy fastcgi uwsgi scgi; do echo "${kind}_temp_path $work/$kind;"; done
        cat
        echo '}'
    } >nginx.conf
    start nginx nginx -e stderr -c "$work/nginx.conf"
    eventually test -s nginx.pid
}

part_nginx() {
    begin
    authority ca
    issue ca fullchain.pem privkey.pem
    step 'nginx with a bare proxy_pass, and an authority of the system'
    start_nginx < <(block 'location / ')
    cp ca.pem system.pem
    log_in "$proxy" 2>&1 | (! grep .) || fail 'the login was not silent'
    check_streams nginx TERM
    refused 'with a web page' log_in "http://localhost:$port"

    step 'nginx renews its certificate with a new key'
    hearsay token add >program.toml
    issue ca fullchain.pem privkey.pem
    stop nginx
    start_nginx < <(block 'location / ')
    HEARSAY_LOGIN=program.toml has_host 1

    step 'nginx under a sub-path'
    stop nginx
    start_nginx < <(block 'location / ' | sed "s|location / .*|$(block 'location /hearsay/ ')|")
    refused 'with a web page' hearsay host ls
    log_in "$proxy/hearsay/"
    check_streams sub-path KILL
    check_page ca.pem

    step "nginx in front of an agent's event stream"
    stop nginx
    start_nginx <<<"server { listen 127.0.195.3:7402; location / { proxy_pass http://unix:$work/h1.sock:; } }"
    start events curl -sN -H 'Accept: text/event-stream' 'http://127.0.195.3:7402/api/events?after=0'
    hearsay --api h1.sock event through-nginx
    eventually grep through-nginx events.log
}

# Starts Caddy with the site on standard input. It makes its own authority, and asks no other.
start_caddy() {
    printf '%s\n' '{' 'admin off' local_certs skip_install_trust 'auto_https disable_redirects' 'ocsp_stapling off' \
        'default_bind 127.0.0.1' '}' "$(cat)" >Caddyfile
    start caddy env XDG_DATA_HOME="$work" XDG_CONFIG_HOME="$work" caddy run --config Caddyfile
    eventually curl -sS --cacert "$1" "$proxy"
}

part_caddy() {
    begin
    local root=caddy/pki/authorities/local/root.crt
    step 'Caddy with its own authority'
    start_caddy "$root" < <(block reverse_proxy)
    log_in "$proxy" --ca "$root"
    check_streams caddy KILL
    hearsay token add >program.toml
    local fingerprint
    fingerprint=$(HEARSAY_LOGIN=pinned.toml log_in "$proxy" 2>&1 | grep -oE '([0-9A-F]{2}:){31}[0-9A-F]{2}' || true)
    HEARSAY_LOGIN=pinned.toml log_in "$proxy" --fingerprint "$fingerprint"

    step 'Caddy renews its certificate with a new key'
    stop caddy
    rm -r caddy/certificates
    start_caddy "$root" < <(block reverse_proxy)
    for login in program pinned; do HEARSAY_LOGIN=$login.toml has_host 1; done

    step 'Caddy under a sub-path'
    stop caddy
    start_caddy "$root" < <(block handle_path)
    log_in "$proxy/hearsay"
    check_streams sub-path TERM
    check_page "$root"
}

part_renewal() {
    step "renewal of the server's own certificate, with SIGHUP during a job"
    begin
    stop server
    authority ca
    issue ca fullchain.pem privkey.pem
    local api=127.0.0.1:18480
    serve --certificate fullchain.pem --certificate-key privkey.pem
    log_in https://localhost:18480 --fingerprint "$(openssl x509 -in fullchain.pem -noout -fingerprint -sha256)"
    hearsay token add >pinned.toml
    log_in https://localhost:18480 --ca ca.pem
    eventually has_host 1
    start exec "$program" exec --on h1 -- sh -c "echo begun; until [ -e $work/renewed ]; do sleep 0.1; done"
    eventually grep begun exec.log
    issue ca fullchain.pem privkey.pem
    cat ca.pem >>fullchain.pem
    kill -HUP "${pids[server]}"
    eventually grep 'reloaded the certificate' server.log
    openssl s_client -connect "$api" </dev/null 2>/dev/null | openssl x509 | cmp - <(openssl x509 -in fullchain.pem)
    for login in login pinned; do HEARSAY_LOGIN=$login.toml has_host 1; done
    touch renewed
    wait "${pids[exec]}" || fail "exec failed: $(cat exec.log)"
}

has_scraped() { curl -fsS 'http://127.0.195.4:9090/api/v1/targets' | grep -F '"health":"up"'; }

part_monitoring() {
    step 'curl and Prometheus with the default certificate'
    begin --advertise 127.0.195.1
    hearsay --json token add | grep -oP '"token":"\K[^"]*' >credentials
    stop server
    api=0.0.0.0:18480 serve
    openssl x509 -in server/identity.pem -out server.pem
    curl -fsS --cacert server.pem https://127.0.195.1:18480/healthz
    curl -fsS --cacert server.pem --connect-to hearsay:18480:127.0.0.1 https://hearsay:18480/healthz
    document=$repository/docs/control/server.md block scrape_configs |
        sed "s|h1:7480|127.0.0.1:18480|; s|/etc/prometheus/hearsay-|$work/|; s|/token|/credentials|" >prometheus.yml
    echo 'global: { scrape_interval: 1s }' >>prometheus.yml
    start prometheus prometheus --config.file prometheus.yml --storage.tsdb.path metrics \
        --web.listen-address 127.0.195.4:9090
    eventually has_scraped
}

part_move() {
    step 'the server moves to another address and port during a job'
    begin
    enrol 2
    start exec "$program" exec --on h1 -- sh -c "echo begun; until [ -e $work/moved ]; do sleep 0.1; done; echo ended"
    eventually grep begun exec.log
    stop server
    tar -cf server.tar server
    rm -r server
    tar -xf server.tar
    listen=127.0.0.1:18481 serve --advertise localhost
    local number edit
    edit=$(block 'sed -i' | grep -oP "sed -i '\K[^']*")
    for number in 1 2; do
        sed -i "${edit/hearsay.localhost:7481/localhost:18481}" "h$number.env"
        stop "h$number"
        start_host "$number"
        eventually has_host "$number"
        if grep enrolled "h$number.log"; then fail 'a host enrolled again'; fi
    done
    touch moved
    wait "${pids[exec]}" || fail "exec failed: $(cat exec.log)"
    grep '^h1  ended$' exec.log

    has_namespaces || { skip 'a move by name and a server without a route need root and namespaces'; return; }
    step 'the server moves with its name, and nobody touches the hosts'
    reset
    # shellcheck disable=SC2016 # The inner shell expands it.
    local named=(unshare --mount sh -c 'mount --bind names /etc/hosts && exec "$@"' sh) address
    for address in 127.0.195.21 127.0.195.22; do
        echo "$address hearsay.test" >names
        start server "${named[@]}" "$program" server --data server --http "$api" --listen "$address:7481" \
            --advertise hearsay.test
        eventually grep serving server.log
        for number in 1 2; do
            [ -n "${pids[h$number]:-}" ] || enrol "$number" "${named[@]}"
            eventually has_host "$number"
        done
        hearsay exec --on all -- true
        stop server
    done

    step 'a server without a route or a name server warns'
    local alone=(unshare --net sh -c 'ip link set lo up && exec "$@"' sh "$program" server --data alone)
    start alone "${alone[@]}"
    eventually grep 'only this machine can reach.*--advertise' alone.log
    stop alone
    start alone "${alone[@]}" --advertise hearsay.test
    eventually grep 'serving.*agents="hearsay.test:7481"' alone.log
    grep 'in place of hearsay.test' alone.log
}

[ $# -gt 0 ] || set -- nginx caddy renewal monitoring move postgres pgbouncer
for part; do declare -F "part_$part" >/dev/null || fail "unknown part '$part'"; done
for part; do "part_$part"; done
